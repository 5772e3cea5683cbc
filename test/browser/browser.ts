/** Drives the system's Chromium. A test fails if its page throws, violates its CSP or contacts another origin. */
import path from 'node:path'
import axe from 'axe-core'
import type { Browser, Locator, Page } from 'playwright-core'
import { afterAll, beforeAll, expect, onTestFinished } from 'vitest'
import { launchChromium } from '../../scripts/lib/chromium.ts'

let browser: Browser

beforeAll(async () => {
  browser = await launchChromium()
})
afterAll(() => browser?.close())

export async function open(url: string, key?: string, otherOrigins: readonly string[] = []) {
  const page = await browser.newPage({ viewport: { width: 1440, height: 800 }, reducedMotion: 'reduce' })
  const problems = []
  page.on('pageerror', (error) => problems.push(error.stack))
  page.on('console', (message) => {
    if (message.type() === 'error' && !message.text().startsWith('Failed to load resource'))
      problems.push(message.text())
  })
  page.on('request', (request) => {
    if (![new URL(url).origin, ...otherOrigins].includes(new URL(request.url()).origin))
      problems.push(`request to ${request.url()}`)
  })
  onTestFinished(async ({ task }) => {
    if (task.result?.state === 'fail') console.error(`${page.url()}\n${(await page.innerText('body')).slice(0, 2000)}`)
    await page.close()
    expect(problems).toEqual([])
  })
  await page.goto(url)
  if (key !== undefined) await signIn(page, key)
  return page
}

export async function signIn(page: Page, key: string) {
  await page.getByLabel('API key or token').fill(key)
  await page.keyboard.press('Enter')
}

export const button = (scope: Page | Locator, name: string) => scope.getByRole('button', { name, exact: true })
export const link = (scope: Page | Locator, name: string) => scope.getByRole('link', { name, exact: true })
export const card = (page: Page, name: string) => page.getByRole('region', { name, exact: true })
export const row = (page: Page, text: string | RegExp) => page.getByRole('row').filter({ hasText: text })
export const stat = (page: Page, name: string) => page.getByRole('group', { name, exact: true })

export async function expectText(locator: Locator, text: string | RegExp) {
  await expect.poll(async () => (await locator.allInnerTexts()).join(' ').replaceAll(/\s+/g, ' ')).toMatch(text)
}

/** Presses an action's button, fills its dialog by label and confirms. */
export async function act(scope: Page | Locator, name: string, fields: Record<string, string> = {}) {
  await button(scope, name).click()
  const dialog = scope.getByRole('dialog')
  for (const [label, value] of Object.entries(fields)) await dialog.getByLabel(label, { exact: true }).fill(value)
  await button(dialog, name).click()
}

/**
 * Runs axe in both themes, and checks that the page fits a phone. With SCREENSHOT_DIR set, also saves a picture of
 * each.
 */
export async function expectAccessible(page: Page, name: string) {
  await expect.poll(() => page.locator('.loading').count()).toBe(0)
  if (!(await page.evaluate('"axe" in window'))) await page.evaluate(axe.source)
  for (const colorScheme of ['dark', 'light'] as const) {
    await page.emulateMedia({ colorScheme })
    // A page without a script follows the scheme at once.
    if ((await page.locator('script').count()) > 0) await page.locator(`[data-theme=${colorScheme}]`).waitFor()
    const options = {
      resultTypes: ['violations'],
      ...(colorScheme === 'dark' && { runOnly: ['color-contrast', 'link-in-text-block'] }),
    }
    const violations = await page.evaluate<axe.Result[]>(
      `axe.run(${JSON.stringify(options)}).then((result) => result.violations)`,
    )
    await screenshot(page, `${name}-${colorScheme}`)
    expect
      .soft(
        violations.map(({ id, nodes: [first] }) => `${id}: ${first.html} ${first.failureSummary}`),
        `${name}, ${colorScheme}`,
      )
      .toEqual([])
  }
  const desktop = page.viewportSize()
  await page.setViewportSize({ width: 390, height: 800 })
  await expect.poll(() => page.evaluate('document.documentElement.scrollWidth'), { message: name }).toBe(390)
  await screenshot(page, `${name}-phone`)
  await page.setViewportSize(desktop)
}

async function screenshot(page: Page, name: string) {
  const folder = process.env.SCREENSHOT_DIR
  if (folder) await page.screenshot({ path: path.join(folder, `${name}.png`), fullPage: true, caret: 'initial' })
}
