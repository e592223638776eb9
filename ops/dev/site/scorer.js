// Ranks the results of the site's search. Sphinx gives every page with the same kind of match the same
// score, and then sorts by title. The bonuses break these ties: even both together leave a page that
// only mentions a word behind one that has it in a heading.
var Scorer = {
  score: ([page, title, _anchor, _description, score]) => {
    const query = new URLSearchParams(window.location.search).get("q") ?? "";
    const words = query.toLowerCase().match(/\w{3,}/g) ?? [];
    const isGuide = /^ops\/guides\/(?!README)/.test(page);
    const [pageTitle] = title.toLowerCase().split(" > ");
    const isInTitle = words.some((word) => pageTitle.includes(word));
    return score + (isInTitle ? 4 : 0) + (isGuide ? 3 : 0);
  },

  // Sphinx's own weights. It reads all of them from here.
  title: 15,
  partialTitle: 7,
  term: 5,
  partialTerm: 2,
  objNameMatch: 11,
  objPartialMatch: 6,
  objPrio: { 0: 15, 1: 5, 2: -5 },
  objPrioDefault: 0,
};
