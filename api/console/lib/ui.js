// The vendored library with the types of its packages. `html` is for markup; components go in by `h`, so that
// their props are checked.

import * as vendor from '../vendor.js';

const all = /** @type {any} */ (vendor);

/** @type {typeof import('preact').h} */
export const h = all.h;
/** @type {typeof import('preact').render} */
export const render = all.render;
/** @type {typeof import('preact/hooks').useEffect} */
export const useEffect = all.useEffect;
/** @type {typeof import('preact/hooks').useLayoutEffect} */
export const useLayoutEffect = all.useLayoutEffect;
/** @type {typeof import('preact/hooks').useRef} */
export const useRef = all.useRef;
/** @type {typeof import('preact/hooks').useState} */
export const useState = all.useState;
/** @type {typeof import('@preact/signals').signal} */
export const signal = all.signal;
/** @type {typeof import('preact/hooks').useMemo} */
export const useMemo = all.useMemo;
/** @type {typeof import('diff').structuredPatch} */
export const structuredPatch = all.structuredPatch;

/** @typedef {import('preact').ComponentChildren} Children */

/** @type {(strings: TemplateStringsArray, ...values: unknown[]) => import('preact').VNode} */
export const html = all.htm.bind(all.h);
