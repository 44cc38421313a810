// Starts Chromium, and examines its pages.
import { execFileSync } from "node:child_process"
import fs from "node:fs"
import { createRequire } from "node:module"
import { chromium } from "playwright-core"

const axe = fs.readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8")
export const variants = ["en", "ko"].flatMap(locale => ["light", "dark"].flatMap(colorScheme => [1280, 390, 360].map(width => ({ locale, colorScheme, width }))))

// CHROMIUM names the program if it is not on PATH.
export function launch() {
  const executablePath = process.env.CHROMIUM ?? execFileSync("which", ["chromium"], { encoding: "utf8" }).trim()
  // Chromium cannot look up any name, so all traffic stays on the loopback interface.
  return chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"] })
}

// Calls `report` for script errors, violations of the content security policy, and requests to other hosts.
export function watch(page, base, report) {
  // Chromium also logs the status of an error page.
  const isStatus = message => message.text().startsWith("Failed to load resource") && message.location().url === page.url()
  page.on("console", message => message.type() === "error" && !isStatus(message) && report(message.text()))
  page.on("pageerror", error => report(error.message))
  page.on("request", request => request.url().startsWith(base) || report(`requests ${request.url()}`))
}

// Shows the current page in a theme and a width. Returns the findings of axe, and whether the page scrolls sideways.
export async function flaws(page, { colorScheme, width }) {
  await page.setViewportSize({ width, height: 800 })
  await page.emulateMedia({ colorScheme })
  if (await page.evaluate(() => !window.axe)) await page.evaluate(axe + ";0")
  return page.evaluate(async () => {
    const { violations } = await axe.run({ resultTypes: ["violations"] })
    const found = violations.map(({ id, nodes }) => `${id}: ${nodes.slice(0, 3).map(node => node.target).join(", ")}`)
    return document.documentElement.scrollWidth > innerWidth ? [...found, "scrolls sideways"] : found
  })
}
