// Checks the pages of a running console:   node check.mjs http://127.0.0.1:9095 [--all] [PATH ...]
// It follows the links from the overview and from each PATH, and checks one page of each kind.
// With --all, it checks each page in all variants. Otherwise the variants take turns.
import { flaws, launch, variants, watch } from "./chromium.mjs"

const [base, ...words] = process.argv.slice(2)

function fail(finding) {
  console.log(finding)
  process.exitCode = 1
}

// Pages of one kind differ only in the name of their topic, group or setting, and in their query.
const kindOf = path => path.split(/[?#]/)[0].replace(/^\/(topics|groups)\/(?!new$)[^/]+/, "/$1/*").replace(/\/settings\/.+/, "/settings/*")

async function crawl(given) {
  const paths = [...new Set(["/", ...given])], kinds = new Set(paths.map(kindOf))
  for (const path of paths) {
    const response = await fetch(base + path)
    if (response.status >= (given.includes(path) ? 500 : 400)) fail(`${path}: status ${response.status}`)
    if (!response.headers.get("content-security-policy")?.includes("default-src 'none'")) fail(`${path}: no strict content security policy`)
    for (const [, escaped] of (await response.text()).matchAll(/<a [^>]*href="(\/[^"]*)"/g)) {
      const link = escaped.replaceAll("&amp;", "&")
      if (link.startsWith("/api/") || kinds.has(kindOf(link))) continue
      kinds.add(kindOf(link))
      paths.push(link)
    }
  }
  return paths
}

// One tab with JavaScript and one without, for a language.
async function openTabs(browser, locale) {
  const open = async javaScriptEnabled => (await browser.newContext({ locale, javaScriptEnabled, timezoneId: "UTC" })).newPage()
  const tabs = { page: await open(true), plain: await open(false), report: text => fail(`${tabs.place}: ${text}`) }
  watch(tabs.page, base, tabs.report)
  return tabs
}

const wordCount = async page => (await page.locator("main").innerText()).split(/\s+/).length

async function load(tabs, path, locale) {
  const { page, plain, report } = tabs
  tabs.place = `${path} ${locale}`
  await plain.setViewportSize(page.viewportSize())
  await Promise.all([page.goto(base + path), plain.goto(base + path)])
  if (await wordCount(plain) < .8 * await wordCount(page)) report("says less without JavaScript")
  if (await page.getAttribute("html", "lang") !== locale) report("has another language")
  // An update would replace elements while axe examines them.
  await page.evaluate(() => document.querySelector("#pause")?.click())
}

async function examine(tabs, path, variant) {
  tabs.place = `${path} ${Object.values(variant).join(" ")}`
  for (const flaw of await flaws(tabs.page, variant)) tabs.report(flaw)
}

const paths = await crawl(words.filter(word => word !== "--all"))
const browser = await launch()
let count = 0
for (const locale of ["en", "ko"]) {
  const tabs = await openTabs(browser, locale)
  for (const [index, path] of paths.entries()) {
    // 5 and 12 have no common divisor, so neighbouring pages get different variants and all variants occur.
    const chosen = (words.includes("--all") ? variants : [variants[index * 5 % variants.length]]).filter(variant => variant.locale === locale)
    if (chosen.length) await load(tabs, path, locale)
    for (const variant of chosen) await examine(tabs, path, variant)
    count += chosen.length
  }
  await tabs.page.goto("about:blank")
}
await browser.close()
console.log(`${paths.length} pages, ${count} views`)
