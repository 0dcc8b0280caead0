// Writes CSV (RFC 4180) for spreadsheets.

// A spreadsheet that expects another delimiter ignores the quotes, and so begins a cell after each of these characters.
const FORMULA = /^(?=[\t\r\n])|(?<=^|[;\t\r\n])(?=(?:[^\S\t\r\n]|")*[=+\-@])/g;

/** An apostrophe keeps a spreadsheet from evaluating text as a formula. @param {string | number} value */
const cell = (value) => `"${String(value).replace(FORMULA, "'").replaceAll('"', '""')}"`;

/** Excel needs the byte-order mark to detect UTF-8. @param {(string | number)[][]} rows */
export const toCsv = (rows) => `\ufeff${rows.map((row) => `${row.map(cell).join(',')}\r\n`).join('')}`;
