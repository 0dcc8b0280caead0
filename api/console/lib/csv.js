// Writes CSV (RFC 4180) for spreadsheets.

/** A leading apostrophe keeps a spreadsheet from evaluating the cell as a formula. @param {string | number} value */
const cell = (value) => `"${String(value).replace(/^(?=[\t\r\n]|\s*[=+\-@])/, "'").replaceAll('"', '""')}"`;

/** Excel needs the byte-order mark to detect UTF-8. @param {(string | number)[][]} rows */
export const toCsv = (rows) => `\ufeff${rows.map((row) => `${row.map(cell).join(',')}\r\n`).join('')}`;
