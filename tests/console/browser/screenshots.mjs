// Saves pages of a running console as pictures:   node screenshots.mjs http://127.0.0.1:9095 FOLDER
import { launch } from "./chromium.mjs"

const [base, folder] = process.argv.slice(2)
const pictures = [
  { name: "overview", path: "/", height: 700 },
  { name: "topic", path: "/topics/orders", height: 609, colorScheme: "dark" },
  { name: "group", path: "/groups/invoice-export", height: 535 },
  { name: "group-phone", path: "/groups/invoice-export", width: 390, height: 680, locale: "ko" },
]

const browser = await launch()
for (const { name, path, width = 1100, height, ...options } of pictures) {
  const page = await browser.newPage({ viewport: { width, height }, locale: "en", timezoneId: "UTC", ...options })
  await page.goto(base + path)
  await page.screenshot({ path: `${folder}/console-${name}.png` })
  await page.close()
}
await browser.close()
