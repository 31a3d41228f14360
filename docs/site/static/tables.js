// Keeps each table within the page. A table that does not fit gets smaller text. If it still does not fit, each row becomes a list.
"use strict";

(() => {
  const PROSE_CHARACTERS_MIN = 30;
  const wrappers = [...document.querySelectorAll(".table-wrapper")];
  for (const wrapper of wrappers) {
    const labels = [...wrapper.querySelectorAll("th")].map((head) => head.textContent ?? "");
    for (const cell of wrapper.querySelectorAll("td")) {
      if (cell.cellIndex > 0 && labels[cell.cellIndex]) cell.dataset.label = labels[cell.cellIndex];
      cell.classList.toggle("prose", (cell.textContent ?? "").length >= PROSE_CHARACTERS_MIN);
    }
  }

  let width = 0;
  const main = document.querySelector("main");
  function fit() {
    if (!main || main.clientWidth === width) return;
    width = main.clientWidth;
    for (const wrapper of wrappers) wrapper.classList.remove("tight", "stacked");
    for (const step of ["tight", "stacked"]) {
      // All are measured before any is changed, so that the browser lays out the page only once.
      const tooWide = wrappers.filter((wrapper) => wrapper.scrollWidth > wrapper.clientWidth + 1);
      for (const wrapper of tooWide) wrapper.classList.add(step);
    }
  }
  fit();
  if (main) new ResizeObserver(() => requestAnimationFrame(fit)).observe(main);
})();
