// Fits the search of mdBook to a manual. By itself, it splits `--rotate-every` into common words, and ranks all pages alike.
"use strict";

/** @typedef {{ title: string, body: string, breadcrumbs: string }} Section */
/** @typedef {{ ref: string, score: number, doc: Section }} Hit */

(() => {
  /** @type {any} The globals of mdBook have no types. */
  const mdbook = window;
  const searchWords = mdbook.elasticlunr.Index.prototype.search;
  const { Index } = mdbook.elasticlunr;

  /**
   * Lower groups come first: users' pages, then the internals, then history and source files.
   * @param {string} url
   */
  function group(url) {
    if (/^(adr|source)\//.test(url) && !/\/(README|SECURITY)\.html/.test(url)) return 2;
    return url.startsWith("internals/") ? 1 : 0;
  }

  /**
   * How well a section matches the query as it was typed.
   * @param {Section} section
   * @param {string} url
   * @param {string} query in lower case
   */
  function exactness(section, url, query) {
    const title = section.title.toLowerCase();
    const count = section.body.toLowerCase().split(query).length - 1;
    let points = count === 0 ? 0 : 2 + Math.min(count, 5) / 5;
    if (title.includes(query)) points += 3 + (3 * query.length) / title.length;
    // The top of a page that is named after the query.
    if (title.includes(query) && section.breadcrumbs.endsWith(`${section.title} » ${section.title}`)) points += 4;
    // The pages that define reasons and flags.
    if (count > 0 && query.includes("_") && url.startsWith("reference/reasons.html")) points += 5;
    if (count > 0 && query.startsWith("--") && url.startsWith("reference/cli.html")) points += 1;
    return points;
  }

  /**
   * @this {{ documentStore: { docs: Record<string, Section> } }}
   * @param {string} typed
   * @param {object} options
   */
  Index.prototype.search = function (typed, options) {
    const query = typed.toLowerCase();
    /** @type {Hit[]} */
    const hits = searchWords.call(this, typed, options);
    const scores = new Map(hits.map((hit) => [hit.ref, hit.score / hits[0].score]));
    const ranked = Object.entries(this.documentStore.docs).map(([ref, doc]) => {
      const url = mdbook.search.doc_urls[ref];
      const points = exactness(doc, url, query);
      return { ref, doc, points, group: group(url), score: points + (scores.get(ref) ?? 0) };
    });
    // For a flag, its words alone are only noise.
    const isExactOnly = query.startsWith("-") && ranked.some((hit) => hit.points > 0);
    return ranked
      .filter((hit) => (isExactOnly ? hit.points : hit.score) > 0)
      .sort((one, other) => one.group - other.group || other.score - one.score);
  };

  // A result leads to a heading, but the match can be far below it, as in the table of reasons.
  window.addEventListener("load", () => {
    const query = new URLSearchParams(location.search).get("highlight");
    const heading = document.getElementById(decodeURIComponent(location.hash.slice(1)));
    if (!query || !heading) return;
    const row = document.getElementById(query.toLowerCase())?.closest("tr");
    const marks = [...document.querySelectorAll("main mark")];
    const match = row ?? marks.find((mark) => heading.compareDocumentPosition(mark) & Node.DOCUMENT_POSITION_FOLLOWING);
    if (match && match.getBoundingClientRect().bottom - heading.getBoundingClientRect().top > window.innerHeight * 0.7) {
      match.scrollIntoView({ block: "center" });
    }
  });
})();
