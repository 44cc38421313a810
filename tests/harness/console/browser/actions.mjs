// Uses a running console like a person:   node actions.mjs http://127.0.0.1:9095 [--all]
// Each line of input names an action. The answer is a line with the findings as JSON. browsers.py then verifies the result with a Kafka client.
import assert from "node:assert/strict"
import fs from "node:fs"
import readline from "node:readline"
import { flaws, launch, variants, watch } from "./chromium.mjs"

const [base, option] = process.argv.slice(2)
const browser = await launch()
const context = await browser.newContext({ baseURL: base, locale: "en", timezoneId: "Asia/Seoul" })
let page = await context.newPage()
const findings = []
// The label and the border of each state that the stock page has shown.
const stockLooks = new Map()
// The stock page polls while its topic is gone, and Chromium logs each 503.
const isStockOutage = text => text.includes("status of 503") && !page.url().startsWith(base)
watch(page, "http://127.0.0.1:", text => isStockOutage(text) || findings.push(text))
// The checks of updates move this clock forward instead of waiting.
await page.clock.install()

const field = label => page.getByLabel(new RegExp(`^${label}`)).and(page.locator(":is(input, select, textarea):visible")).first()
const control = (role, name) => page.locator("main").getByRole(role, { name, exact: typeof name === "string" }).first()
const shows = text => page.locator("main").getByText(text).filter({ visible: true }).first().waitFor()
const andLoad = action => Promise.all([page.waitForEvent("load"), action()])
const click = (role, name) => andLoad(() => control(role, name).click())
const pause = ms => new Promise(resolve => setTimeout(resolve, ms))
const enter = () => andLoad(() => page.keyboard.press("Enter"))

async function tabTo(target) {
  for (let presses = 0; presses < 40; presses++) {
    if (await target.evaluate(element => element === document.activeElement)) return
    await page.keyboard.press("Tab")
  }
  assert.fail(`Tab does not reach ${target}`)
}

async function type(label, text) {
  await tabTo(field(label))
  await page.keyboard.press("Control+a")
  await page.keyboard.type(text)
}

async function press(role, name) {
  await tabTo(control(role, name))
  await enter()
}

// Playwright's `dblclick` is faster than a person, and its `click` waits for the next page.
async function clickTwice(button) {
  await button.scrollIntoViewIfNeeded()
  const { x, y, width, height } = await button.boundingBox()
  const once = () => page.mouse.click(x + width / 2, y + height / 2)
  await Promise.all([once(), pause(150).then(once)])
}

// For the pages that no link leads to.
async function examine() {
  for (const variant of option === "--all" ? variants.filter(({ locale }) => locale === "en") : [variants[2]]) {
    findings.push(...(await flaws(page, variant)).map(flaw => `${page.url()} ${variant.colorScheme} ${variant.width}: ${flaw}`))
  }
  await page.setViewportSize({ width: 1280, height: 800 })
}

// A busy broker reuses a sample for some seconds, so a new figure can need several updates.
async function updateUntil(target) {
  for (let updates = 0; updates < 30; updates++) {
    await page.clock.fastForward(5000)
    if (await target.waitFor({ timeout: 1000 }).then(() => true, () => false)) return
  }
  assert.fail(`no update shows ${target}`)
}

const actions = {
  async firstMessage() {
    await page.goto("/")
    await page.getByText("UTC+9").first().waitFor()
    await examine()
    await press("button", /^Produce/)
    await shows("hello")
    await examine()
  },

  async createTopic() {
    await page.goto("/topics")
    await press("link", "Create topic")
    await type("Name", "letters")
    await type("Partitions", "2")
    await enter()
    await shows("letters")
  },

  async produce() {
    await click("link", "Produce message")
    await type("Key", "고객-1")
    await type("Value", '{"text": "안녕 <b>"}')
    await type("Headers", "trace-id: 7")
    await type("Partition", "1")
    await enter()
    await shows("partition 1, offset 0")
    await examine()
  },

  async produceAgain() {
    await page.goto("/topics/letters")
    await page.locator("#messages summary").first().click()
    await examine()
    const [download] = await Promise.all([page.waitForEvent("download"), control("link", "Download value").click()])
    assert.equal(fs.readFileSync(await download.path(), "utf8"), '{"text": "안녕 <b>"}')
    await click("link", "Produce again")
    await click("button", "Produce message")
    await shows("partition 1, offset 1")
  },

  async correctValue() {
    const current = text => page.locator("#current").getByText(text, { exact: true }).waitFor()
    await page.goto("/topics/shelf")
    await field("Exact key").fill("sku-1")
    await enter()
    await current("11")
    await examine()
    await click("link", "Correct value")
    await field("Value").fill("0")
    await click("button", "Produce message")
    await page.goto("/topics/shelf?key=sku-1")
    await current("0")
    assert.deepEqual(await page.locator("#messages summary").allInnerTexts(), ["0", "11"])
  },

  async search() {
    await page.keyboard.press("Control+k")
    await page.keyboard.type("lett")
    await enter()
    await click("link", "letters")
    await type("Search text", "안녕")
    await enter()
    assert.equal(await page.locator("#messages tbody tr").count(), 2)
  },

  async changeSetting() {
    await click("link", "Settings")
    await click("link", "Change retention.ms")
    await field("Delete messages after").fill("8")
    await field("Unit").selectOption({ label: "hours" })
    await click("button", "Preview")
    await press("button", /after 8 h/)
  },

  async skipMessage() {
    // The console may not have sampled the new group yet.
    const deadline = Date.now() + 30_000
    while (!(await page.goto("/groups/readers/skip?topic=letters&partition=1&offset=1")).ok()) assert.ok(Date.now() < deadline, "no preview")
    await examine()
    await press("button", "Skip 1 message with a copy")
    await shows("The group has skipped")
  },

  async resetOffsets() {
    await page.goto("/groups/readers")
    await press("link", "Reset offsets")
    await tabTo(field("Move to"))
    await page.keyboard.press("ArrowDown")
    // In the time zone of this browser.
    await field("Time").fill("2100-01-01T09:00")
    await press("button", "Preview")
    await shows("Skips 2 unread messages")
    await context.grantPermissions(["clipboard-read"])
    await page.getByText("Same change from a terminal").click()
    await control("button", "Copy").click()
    assert.match(await page.evaluate(() => navigator.clipboard.readText()), /^yeoul .* --to-datetime 2100-01-01T09:00:00.000\+09:00 --execute$/)
    await press("button", "Reset offsets and skip 2 messages")
    await shows("You can start the consumers now")
    await examine()
  },

  async openLivePage() {
    await click("link", "Show group")
    await page.locator("#figures").getByText("0 messages").waitFor()
    await page.evaluate(() => window.isSameDocument = true)
  },

  async updates() {
    await updateUntil(page.locator("#figures").getByText("1 message", { exact: true }))
    await context.setOffline(true)
    await updateUntil(page.getByText("Cannot reach the broker"))
    await context.setOffline(false)
    findings.splice(0, Infinity, ...findings.filter(text => !text.includes("ERR_INTERNET_DISCONNECTED")))
    await updateUntil(page.locator("main:has(> #offline[hidden])"))
    assert.ok(await page.evaluate(() => window.isSameDocument), "an update loaded the page again")
    await page.getByRole("button", { name: "Pause updates" }).click()
    await page.evaluate(() => { window.fetch = () => window.hasAsked = true })
    await page.clock.fastForward(15_000)
    assert.ok(!await page.evaluate(() => window.hasAsked), "a paused page asks for updates")
  },

  async attendToProblem(group, attention) {
    const problem = page.locator("#problems").getByRole("link", { name: group })
    await page.goto("/")
    await updateUntil(problem)
    await page.mouse.move(0, 0)
    await problem[attention]()
  },

  problemEnds: group => updateUntil(page.locator("main", { hasNot: page.locator("#problems a", { hasText: group }) })),

  async useOnlyKeyboard() {
    await page.goto("/topics/parcels?start=offset&offset=1")
    await press("link", "Older messages")
    await tabTo(page.locator("#messages summary"))
    await page.keyboard.press("Enter")
    await shows("Partition 0, offset 0, key key-0")
    await tabTo(control("link", "Download value"))
    const [download] = await Promise.all([page.waitForEvent("download"), page.keyboard.press("Enter")])
    assert.equal(fs.readFileSync(await download.path(), "utf8"), "parcel 0")
    await press("link", "Newer messages")
    await press("link", "Query with SQL")
    await type("Query", "select 6 * 7")
    await press("button", "Run query")
    await shows("42")

    // An update keeps the focus.
    await page.goto("/topics?q=parcels")
    await tabTo(control("link", "parcels"))
    const updated = await page.locator("#updated time").getAttribute("datetime")
    await updateUntil(page.locator(`#updated time:not([datetime="${updated}"])`))
    await enter()
    await shows("parcel 2")
  },

  async readOnPhone() {
    await page.setViewportSize({ width: 360, height: 800 })
    assert.deepEqual((await page.locator("#message-0-2 td:visible").allInnerTexts()).slice(1), ["0", "2", "key-2", "parcel 2"])
    await examine()
  },

  async readHistoryOnPhone(topic, key, value) {
    await page.setViewportSize({ width: 360, height: 800 })
    await page.goto(`/topics/${topic}/value/history?key=${key}`)
    const summary = page.locator("td.value summary").filter({ hasText: value })
    assert.ok(await summary.evaluate(it => it.scrollWidth <= it.clientWidth), "the value is cut")
    await examine()
  },

  async startFollowing() {
    await page.goto("/topics/letters")
    await click("link", "Follow new messages")
  },

  async follow() {
    await updateUntil(page.locator("#messages summary").getByText("the newest letter"))
  },

  async deleteGroup() {
    await page.goto("/groups/readers")
    await click("link", "Delete group")
    await press("button", /^Delete group and/)
    await shows("The group was deleted")
  },

  async eraseMessage() {
    await page.goto("/topics/letters?partition=1&offset=0")
    await click("link", "Erase message")
    await click("button", "Erase 1 message")
    await shows("State: complete")
  },

  async deleteMessages() {
    await page.goto("/topics/letters/settings")
    await click("link", "Delete messages")
    await click("button", "Preview")
    await click("button", "Delete 3 messages")
  },

  async deleteTopic() {
    await page.goto("/topics/letters/settings")
    await click("link", "Delete topic")
    await type("Type the name of the topic", "letters")
    await enter()
  },

  async preferences() {
    await page.goto("/preferences")
    await field("Language").selectOption({ label: "한국어" })
    await field("Colours").selectOption({ label: "Dark" })
    await click("button", "Save preferences")
    await page.goto("/groups")
    assert.deepEqual(await page.evaluate(() => [document.documentElement.lang, getComputedStyle(document.body).colorScheme]), ["ko", "dark"])
    await context.clearCookies({ name: /^(?!offset$)/ })
  },

  async signIn(address) {
    await page.goto(`${address}/groups`)
    await examine()
    await field("Name").fill("alice")
    await type("Password", "alice-secret")
    await enter()
    await shows("0 groups")
    await page.goto(`${address}/groups/secret`)
    await shows("You need the permission")
    await examine()
    await andLoad(() => page.getByRole("button", { name: "Sign out" }).click())
    await page.goto(`${address}/groups`)
    await control("button", "Sign in").waitFor()
  },

  async manageAccess(address) {
    await page.goto(`${address}/users/new`)
    await field("Name").fill("admin")
    await field("Password").fill("admin-secret")
    await enter()
    for (const label of ["Name", "Password", "Password again"]) await field(label).fill("shop")
    await click("button", "Create user")
    await page.goto(`${address}/acls/new?principal=User:shop&resource_type=TOPIC&name=order&operation=READ`)
    await field("Name").fill("orders")
    assert.equal(await control("button", "Create ACL").isVisible(), false, "an outdated preview can be confirmed")
    await enter()
    await click("button", "Create ACL")
    await shows("Topic orders")
    await examine()
    await page.goto(`${address}/quotas/change?user=shop`)
    await field("Produced").fill("2000000")
    await enter()
    await click("button", "Set quotas")
    await shows("producer_byte_rate")
  },

  async signInSlowly() {
    // The fake clock of the first page hides the type and the status of a navigation.
    page = await browser.newPage({ baseURL: base, locale: "en" })
    page.on("pageerror", error => findings.push(error.message))
    await page.goto("/login")
    await field("Name").fill("admin")
    await field("Password").fill("admin-secret")
    await enter()
    const session = await page.context().newCDPSession(page)
    await session.send("Network.enable")
    await session.send("Network.emulateNetworkConditions", { offline: false, latency: 200, downloadThroughput: -1, uploadThroughput: -1 })
  },

  // Takes a case of forms.py.
  async confirmTwice(encoded) {
    const { page: path, button, result, typed, edit } = JSON.parse(decodeURIComponent(encoded))
    const named = name => page.locator(`main [name="${name}"]:visible`)
    const hasSucceeded = async () => {
      await shows(result)
      assert.equal(await page.locator("#form-error").count(), 0)
      assert.ok(await page.evaluate(() => performance.getEntriesByType("navigation")[0].responseStatus === 200), "an error page")
    }

    await page.goto(path)
    if (edit) {
      const previewed = await named(edit).inputValue()
      await named(edit).fill("9")
      assert.equal(await page.locator("main :is(.effects, form[method=post]):visible").count(), 0, "an outdated preview stays")
      await page.goto("/preferences")
      await page.goBack()
      assert.equal(await named(edit).inputValue(), previewed, "Back shows the preview beside other values")
    }

    for (const [name, value] of Object.entries(typed)) await named(name).fill(value)
    await andLoad(() => clickTwice(control("button", button)))
    await hasSucceeded()
    await page.reload()
    await hasSucceeded()

    // Only this form could repeat its change after Back.
    if (path !== "/topics/walk/produce") return
    await page.goBack()
    await click("button", button)
    await hasSucceeded()
  },

  async chooseKorean() {
    await page.goto("/preferences")
    await field("Language").selectOption({ label: "한국어" })
    await click("button", "Save preferences")
  },

  // The shop of `yeoul demo`. The numbers are those of pens, ink and paper.
  openShop: () => page.goto("/shop"),
  shopSays: (...words) => page.locator("#outcome").filter({ hasText: words.join(" ") }).waitFor(),

  async shopHas(...counts) {
    for (const [row, count] of counts.entries()) await page.locator("#shop .stock").nth(row).filter({ hasText: new RegExp(`^${count}$`) }).waitFor()
  },

  async fillBasket(...counts) {
    for (const [row, count] of counts.entries()) await page.locator("#shop input").nth(row).fill(count)
  },

  async shopButton(id) {
    await page.locator(`#${id}`).click()
    await page.locator("#shop[aria-busy=false]").waitFor()
    // Chromium logs a refusal and a lost answer as errors.
    findings.splice(0, Infinity, ...findings.filter(text => !/status of 412|ERR_FAILED/.test(text)))
  },

  async buyTwice() {
    await clickTwice(page.locator("#buy"))
    await page.locator("#shop[aria-busy=false]").waitFor()
  },

  // The broker gets the put, but the page gets no answer. The page's lookups have a query.
  async loseNextPut() {
    await page.route(url => url.pathname.endsWith("/values") && !url.search, route => route.fetch().then(() => route.abort()), { times: 1 })
  },

  // The next hold expires at once.
  async shortenNextHold() {
    const shorten = route => route.continue({ postData: route.request().postData().replace('"after_ms":30000', '"after_ms":1') })
    await page.route(url => url.pathname.endsWith("/values") && !url.search, shorten, { times: 1 })
  },

  async shopExplains(row, ...words) {
    await page.locator("#shop tbody a").nth(Number(row)).click()
    for (const word of words) await page.getByRole("cell", { name: word, exact: true }).first().waitFor()
  },

  // The board of that shop. `list` is "best" or "low".
  async boardHas(list, ...cells) {
    const isShown = ([list, cells]) => [...document.querySelectorAll(`#${list} td`)].map(cell => cell.textContent).join() === cells.join()
    await page.locator("#board[data-state=live]").waitFor()
    for (let tries = 0; !await page.evaluate(isShown, [list, cells]); tries++) {
      assert.ok(tries < 600, `the list ${list} lacks ${cells}`)
      await pause(50)
    }
  },

  async boardHasBars(count) {
    assert.equal(await page.locator("#board rect:not([height='0%'])").count(), Number(count))
  },

  // The stock page of examples/inventory.
  openStock: address => page.goto(address),
  closeStock: () => page.goto("about:blank"),
  sell: sku => page.locator(`#${sku}`).getByRole("button", { name: "Sell 1" }).click(),
  receive: sku => page.locator(`#${sku}`).getByRole("button", { name: "Receive 10" }).click(),
  chooseWarehouse: name => page.locator("#warehouse").selectOption(name),
  async stockExplains(sku, ...words) {
    await page.locator(`#${sku}`).getByRole("button", { name: "Why?" }).click()
    for (const word of words) await page.getByRole("cell", { name: word, exact: true }).waitFor()
  },
  stockSays: (...words) => page.locator("#sent").filter({ hasText: words.join(" ") }).waitFor(),
  examine,

  async stockShows(sku, state, quantity) {
    const card = page.locator(`#${sku}.${state}`)
    await card.getByText(quantity, { exact: true }).waitFor()
    stockLooks.set(state, await card.evaluate(card => [card.querySelector(".state").textContent, getComputedStyle(card).border]))
  },

  async statesDiffer(...states) {
    for (const part of [0, 1]) assert.equal(new Set(states.map(state => stockLooks.get(state)[part])).size, states.length)
  },
}

for await (const line of readline.createInterface({ input: process.stdin })) {
  const [name, ...words] = line.split(" ")
  await actions[name](...words).catch(async error => findings.push(`${error.message} on ${page.url()}: ${await page.locator("main").innerText()}`))
  console.log(JSON.stringify(findings.splice(0)))
}
await browser.close()
