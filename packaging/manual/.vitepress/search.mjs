// Lets the search answer whole questions. By default, "how do I" would outweigh a question's subject.
import { stemmer } from "stemmer";

const stopWords = new Set(
  `a about an and are as at be by can do does during for from happen happens has have how i if in into is it its me
  much my need of on or s should t that the there this to up use was we what when where which why will with you your`.split(/\s+/),
);

// synonyms maps the stems of usual words to the manual's words.
const synonyms = new Map(Object.entries({ node: "broker", lose: "lost", loss: "lost", ssl: "tls", k8: "kubernetes", max: "maximum" }));

// VitePress sends the functions below to the browser as text, so they can reach only globals.
globalThis.searchTerm = (word) => {
  if (stopWords.has(word.toLowerCase())) return null;
  const stem = stemmer(word);
  return synonyms.has(stem) ? stemmer(synonyms.get(stem)) : stem;
};

export const miniSearch = {
  options: { processTerm: (word) => globalThis.searchTerm(word) },
  searchOptions: {
    fuzzy: (term) => (term.length > 6 ? 1 : false),
    prefix: (term) => term.length > 2,
    boost: { title: 4, titles: 1.5, text: 1 },
    // A page opens with its usual case. The history, the lists of flags and the contributors' pages mention everything.
    boostDocument(id, _term, section) {
      if (/CHANGELOG|contributing\/|formats\.html|commands\.html|docs\/#/.test(id)) return 0.4;
      return section.titles.length === 0 ? 1.5 : 1;
    },
  },
};
