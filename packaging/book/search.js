// mdBook indexes only Latin words, and only from their start. But it also stores the text of each section, so this script searches that text
// first. It finds Korean words with any particle, and parts of names such as org.apache.kafka.common.errors.TimeoutException.
{
  const TITLE_WEIGHT = 10

  // 0 unless the section contains all words. A match of the whole phrase counts most.
  const score = (section, words) => {
    const title = section.breadcrumbs.toLowerCase(), body = section.body.toLowerCase()
    const weight = word => TITLE_WEIGHT * title.includes(word) + Math.log2(body.split(word).length)
    return words.every(weight) ? words.reduce((sum, word) => sum + weight(word), TITLE_WEIGHT * weight(words.join(" "))) : 0
  }

  const matches = (sections, query) => Object.entries(sections)
    .map(([ref, doc]) => ({ ref, doc, score: score(doc, query.toLowerCase().trim().split(/\s+/)) }))
    .filter(match => match.score > 0)
    .sort((one, other) => other.score - one.score)

  const searchStems = elasticlunr.Index.prototype.search
  elasticlunr.Index.prototype.search = function (query, options) {
    const exact = matches(this.documentStore.docs, query)
    // The index would ignore the Korean words of a query.
    const similar = /\p{Script=Hangul}/u.test(query) ? [] : searchStems.call(this, query, options)
    return [...exact, ...similar.filter(({ ref }) => !exact.some(match => match.ref === ref))]
  }

  // mdBook waits for a key, but an input method or a paste can change the text without one.
  document.getElementById("mdbook-searchbar").addEventListener("input", ({ target }) => target.dispatchEvent(new KeyboardEvent("keyup")))
}
