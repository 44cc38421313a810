// Checks the diagrams and the search of the documentation's site, at the width of a phone:   node site.mjs FOLDER
import assert from "node:assert"
import fs from "node:fs"
import { launch, watch } from "./chromium.mjs"

const folder = process.argv[2], base = `file://${folder}/`
const SEARCHES = {
  "툼스톤": "concepts/concepts.ko.html",
  "ISR 팔로워": "concepts/concepts.ko.html",
  "RecordTooLargeException": "how-to/troubleshooting.html",
  "compacting": "concepts/concepts.html",
}

const browser = await launch()
const page = await browser.newPage({ viewport: { width: 390, height: 800 } })
page.setDefaultTimeout(120_000)
watch(page, base, finding => assert.fail(`${page.url()}: ${finding}`))

for (const file of fs.readdirSync(folder, { recursive: true }).filter(name => name.endsWith(".html"))) {
  const diagrams = fs.readFileSync(`${folder}/${file}`, "utf8").match(/class="language-mermaid/g)
  if (!diagrams) continue
  await page.goto(base + file)
  await page.locator(".diagram > svg").nth(diagrams.length - 1).waitFor()
  assert(await page.locator("main").evaluate(main => main.scrollWidth <= innerWidth), `${file} scrolls sideways`)
}

await page.goto(`${base}index.html?search=broker`)
await page.locator("#mdbook-searchresults a").first().waitFor()
for (const [query, file] of Object.entries(SEARCHES)) {
  await page.fill("#mdbook-searchbar", query)
  await page.getByText(`for '${query}'`).waitFor()
  assert(await page.locator(`#mdbook-searchresults a[href^="${file}"]`).count(), `the search for ${query} does not find ${file}`)
}
await browser.close()
