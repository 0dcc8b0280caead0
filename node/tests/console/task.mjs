// Runs a task by mouse and by keyboard, and counts its steps. A step is a click or a filled field.

import assert from 'node:assert/strict';
import { tabTo, test } from './support.mjs';

const enabled = (target) => target.and(target.page().locator(':not([aria-disabled="true"], :disabled)'));

async function chooseFile(target, file, open) {
  const [chooser] = await Promise.all([target.page().waitForEvent('filechooser'), open()]);
  await chooser.setFiles(file);
}

const press = async (target, key) => (await tabTo(enabled(target))).press(key);

const MODES = {
  mouse: {
    click: (target) => enabled(target).click(),
    check: (target) => target.click(),
    fill: (target, text) => target.fill(text),
    select: (target, label) => target.selectOption({ label }),
    upload: (target, file) => chooseFile(target, file, () => target.click()),
  },
  keyboard: {
    click: (target) => press(target, 'Enter'),
    check: (target) => press(target, 'Space'),
    async fill(target, text) {
      await press(target, 'ControlOrMeta+A');
      await target.page().keyboard.insertText(text);
    },
    async select(target, label) {
      await target.locator('option', { hasText: label }).first().waitFor({ state: 'attached' });
      const keyboard = await tabTo(target);
      const distance = await target.evaluate((list, text) => [...list.options].findIndex((one) => one.label === text) - list.selectedIndex, label);
      for (let moved = 0; moved < Math.abs(distance); moved += 1) await keyboard.press(distance > 0 ? 'ArrowDown' : 'ArrowUp');
    },
    upload: (target, file) => chooseFile(target, file, () => press(target, 'Space')),
  },
};

/** Returns both cases, for the `needs` of later ones. */
export async function task(name, maxSteps, run, needs = []) {
  const cases = [];
  for (const [mode, actions] of Object.entries(MODES)) {
    let steps = 0;
    const user = { mode };
    for (const [verb, action] of Object.entries(actions)) {
      user[verb] = (...args) => {
        steps += 1;
        return action(...args);
      };
    }
    const counted = async () => {
      await run(user);
      console.log(`${name}, by ${mode}: ${steps} steps of at most ${maxSteps}`);
      assert.ok(steps <= maxSteps, 'the task takes too many steps');
    };
    cases.push(await test(`${name}, by ${mode}`, { needs }, counted));
  }
  return cases;
}
