// Fits the search of mdBook to a manual. By itself, it splits `--rotate-every` into common words, and ranks all pages alike.
"use strict";

/** @typedef {{ title: string, body: string, breadcrumbs: string, isTop?: boolean }} Section */
/** @typedef {{ ref: string, score: number, doc: Section }} Hit */

(() => {
  /** @type {any} The globals of mdBook have no types. */
  const mdbook = window;
  const { Index, stemmer } = mdbook.elasticlunr;
  const searchWords = Index.prototype.search;
  // For a page that is named after the query. No section gets as many.
  const PAGE_POINTS = 100;

  /**
   * Lower groups come first: users' pages, then the internals, then history and source files.
   * @param {string} url
   */
  function group(url) {
    if (url.startsWith("adr/") || (url.startsWith("source/") && !/\/(README|SECURITY)\.html/.test(url))) return 2;
    return url.startsWith("internals/") ? 1 : 0;
  }

  /** @param {string} text */
  function stems(text) {
    return (text.toLowerCase().match(/\w+/g) ?? []).map((word) => stemmer(word));
  }

  /**
   * Rates sections by their titles, and by the query as it was typed. 0 means that neither matches.
   * @param {string} query
   * @returns {(section: Section, url: string) => number}
   */
  function rater(query) {
    // From the start of a word, so that "lease" does not find "release".
    const exact = new RegExp(`(?<![a-z0-9])${query.replace(/[^\w\s]/g, "\\$&")}`, "gi");
    const words = stems(query);
    const isFlag = query.startsWith("-");
    return (section, url) => {
      const count = section.body.match(exact)?.length ?? 0;
      const title = stems(section.title);
      const isInTitle = section.title.match(exact) || (!isFlag && words.length > 0 && words.every((word) => title.includes(word)));
      if (isInTitle && section.isTop) return PAGE_POINTS;
      let points = count === 0 ? 0 : 1 + Math.min(count, 5) / 5;
      if (isInTitle) points += 3 + (3 * words.length) / title.length;
      // The pages that define reasons and flags.
      if (count > 0 && query.includes("_") && url.startsWith("reference/reasons.html")) points += 5;
      if (count > 0 && isFlag && url.startsWith("reference/cli.html")) points += 1;
      return points;
    };
  }

  /**
   * @this {{ documentStore: { docs: Record<string, Section> } }}
   * @param {string} query
   * @param {object} options
   */
  Index.prototype.search = function (query, options) {
    /** @type {Hit[]} */
    const hits = searchWords.call(this, query, options);
    const scores = new Map(hits.map((hit) => [hit.ref, hit.score / hits[0].score]));
    const rate = rater(query);
    const ranked = Object.entries(this.documentStore.docs).map(([ref, section]) => {
      const url = mdbook.search.doc_urls[ref];
      // The top of a page has the page's title twice.
      const breadcrumbs = section.breadcrumbs.replace(/(^|» )([^»]+) » \2$/, "$1$2");
      const doc = { ...section, breadcrumbs, isTop: breadcrumbs !== section.breadcrumbs };
      const points = rate(doc, url);
      // Pages that are named after the query keep the order of the navigation.
      return { ref, doc, points, group: group(url), score: Math.min(PAGE_POINTS, points + (scores.get(ref) ?? 0)) };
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
    const row = document.getElementById(query.toLowerCase())?.closest("td")?.firstElementChild;
    const marks = [...document.querySelectorAll("main mark")];
    const match = row ?? marks.find((mark) => heading.compareDocumentPosition(mark) & Node.DOCUMENT_POSITION_FOLLOWING);
    if (match && match.getBoundingClientRect().bottom - heading.getBoundingClientRect().top > window.innerHeight * 0.7) {
      match.scrollIntoView({ block: "center" });
    }
  });
})();
