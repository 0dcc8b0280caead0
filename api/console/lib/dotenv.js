// Parses .env files. The format has no specification, so a line that common parsers read differently gets a warning,
// and one that cannot be read gets an error. Messages never quote the file, whose lines may be secrets.

/** @typedef {{line: number, key: string, value: string, warning?: string}} Entry */

const ASSIGNMENT = /^[^\S\n]*(?:export[ \t]+)?([\p{L}\p{M}\p{N}_][\p{L}\p{M}\p{N}_.-]*)[^\S\n]*=/u;
const QUOTED = /^[^\S\n]*("(?:\\[^]|[^"\\])*"|'[^']*'|`[^`]*`)[^\S\n]*(?:#[^\n]*)?(?=\n|$)/;
/** @type {Record<string, string>} */
const ESCAPES = { n: '\n', r: '\r', t: '\t', '"': '"', '\\': '\\', $: '$' };

/** @param {Uint8Array} bytes @returns {{entries: Entry[], errors: string[]}} */
export function parseDotenv(bytes) {
  let rest = decode(bytes)?.replace(/\r\n?/g, '\n');
  if (rest === undefined || rest.includes('\0')) return { entries: [], errors: ['The file is not valid UTF-8 text. Save it as UTF-8.'] };
  /** @type {Map<string, Entry>} */
  const entries = new Map();
  const errors = [];
  for (let line = 1; rest; ) {
    let length = firstLine(rest).length;
    const [prefix, key] = ASSIGNMENT.exec(rest) ?? [];
    if (prefix && key) {
      const parsed = parseValue(rest.slice(prefix.length));
      const earlier = entries.get(key);
      if (parsed) length = prefix.length + parsed.length;
      if (!parsed) errors.push(`Line ${line}: the closing quote is missing or is followed by other text.`);
      else if (!earlier) entries.set(key, { line, key, value: parsed.value, warning: parsed.warning });
      else if (earlier.value !== parsed.value) errors.push(`Line ${line}: the key is already set on line ${earlier.line}. Remove one of the lines.`);
    } else if (!/^\s*(#|$)/.test(firstLine(rest))) {
      errors.push(`Line ${line}: expected KEY=value. Enclose multiline values in quotes.`);
    }
    line += rest.slice(0, length).split('\n').length;
    rest = rest.slice(length + 1);
  }
  if (!entries.size && !errors.length) errors.push('The file contains no KEY=value lines.');
  return { entries: [...entries.values()], errors };
}

/** @param {string} text */
const firstLine = (text) => text.split('\n', 1)[0];

/** Windows PowerShell writes UTF-16 with a byte order mark. @param {Uint8Array} bytes */
function decode(bytes) {
  const encoding = { '255,254': 'utf-16le', '254,255': 'utf-16be' }[bytes.subarray(0, 2).join()] ?? 'utf-8';
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    return undefined;
  }
}

/** @param {string} text everything after the equals sign */
function parseValue(text) {
  const quoted = QUOTED.exec(text);
  const source = quoted?.[0] ?? firstLine(text);
  const quote = quoted?.[1][0];
  if (!quoted && /^\s*["'`]/.test(source)) return undefined;
  const raw = quoted ? quoted[1].slice(1, -1) : source.split(/\s#/, 1)[0].trim();
  const value = quote === '"' ? raw.replace(/\\(.)/g, (escape, character) => ESCAPES[character] ?? escape) : raw;
  const warnings = [
    value !== raw && 'Backslash escapes were converted.',
    raw.includes('\n') && `The value spans ${raw.split('\n').length} lines.`,
    (quote === '`' || (quote !== "'" && /(?<!\\)\$[{(A-Za-z_]/.test(raw))) && 'Variables and commands are not expanded.',
    !quoted && raw !== source.trim() && 'The text after # is treated as a comment.',
    !quoted && raw.includes('#') && 'The # is part of the value.',
    !quoted && /^[‘“„]/.test(raw) && 'The typographic quotes are part of the value.',
    !quoted && /^=|\s(\w+=|;)|[;\\]$/.test(raw) && 'The whole rest of the line is the value.',
    /(?![ \t\n])[\p{Cc}\p{Cf}\p{Z}]/u.test(raw) && 'The value contains an invisible character.',
  ];
  return { value, length: source.length, warning: warnings.filter(Boolean).join(' ') || undefined };
}
