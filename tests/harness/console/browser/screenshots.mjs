// Saves pages of a running console as pictures:   node screenshots.mjs http://127.0.0.1:9095 FOLDER console|demo
import { launch } from "./chromium.mjs"

const [base, folder, kind] = process.argv.slice(2)
const pictures = {
  console: [
    { name: "console-overview", path: "/", height: 690 },
    { name: "console-topic", path: "/topics/orders", height: 739, colorScheme: "dark" },
    { name: "console-group", path: "/groups/invoice-export", height: 1000 },
    { name: "console-group-phone", path: "/groups/invoice-export", width: 390, height: 820, locale: "ko" },
    { name: "console-acls", path: "/acls", height: 570 },
  ],
  demo: [
    { name: "demo", path: "/", width: 1200, height: 672 },
    { name: "demo.ko", path: "/", width: 1200, height: 672, locale: "ko", timezoneId: "Asia/Seoul" },
  ],
}[kind]

const browser = await launch()
for (const { name, path, width = 1100, height, ...options } of pictures) {
  const page = await browser.newPage({ viewport: { width, height }, locale: "en", timezoneId: "UTC", ...options })
  await page.goto(base + path)
  await page.screenshot({ path: `${folder}/${name}.png` })
  await page.close()
}
await browser.close()
