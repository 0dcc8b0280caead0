// Imports a dotenv, JSON or YAML file into a folder, all or nothing.

import { KeysPreview, useFolderChange } from '../forms/folder-change.js';
import { PathField, useFileReader } from '../forms/secret-fields.js';
import { go, link } from '../lib/address.js';
import { useAction } from '../lib/api.js';
import { cleanPath, crumbsAbove, folderLink, notice, summarize, toBase64 } from '../lib/folders.js';
import { Field, Submit, useDraft } from '../lib/form.js';
import { Command, Icon, PageHeader, Result, counted, quoted, soft } from '../lib/parts.js';
import { h, html, useMemo } from '../lib/ui.js';

const FORMATS = { '': 'Automatic', dotenv: 'dotenv', json: 'JSON', yaml: 'YAML' };

/** Pasted text has no extension from which the server could tell. @param {string} text */
const guessFormat = (text) => (/^\s*\{/.test(text) ? 'json' : /^(---|[\w.-]+:)(\s|$)/m.test(text) && !/^(export )?[\w.:-]+\s*=/m.test(text) ? 'yaml' : 'dotenv');

/** @param {PageProps} props */
export function ImportSecrets({ address: { query } }) {
  const under = query.get('under') ?? '';
  const initial = { folder: under, text: '', format: '', expand: false, file: /** @type {UploadedFile | undefined} */ (undefined) };
  const [{ folder, text, format, expand, file }, update, discard] = useDraft(`import ${under}`, initial);
  const path = cleanPath(folder);
  const request = useMemo(() => {
    const options = expand ? { expand } : {};
    if (file) return { file: { name: file.name, format: format || undefined, content: toBase64(file.bytes), ...options } };
    return text.trim() ? { file: { name: 'Pasted text', format: format || guessFormat(text), content: toBase64(text), ...options } } : undefined;
  }, [file, text, format, expand]);
  const change = useFolderChange(path, request);
  const action = useAction();
  const reader = useFileReader((chosen) => update({ file: chosen }));

  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    void action.run(async () => {
      const result = await change.apply();
      discard();
      notice.value = { path, text: summarize('Imported', result), warnings: result.warnings, index: result.index };
      go(link('folder', path));
    });
  }
  /** @param {DragEvent} event */
  function drop(event) {
    event.preventDefault();
    if (event.type === 'drop') void reader.read(event.dataTransfer?.files[0]);
  }

  const hint = 'In the folder shop/dev, the key TOKEN becomes the secret shop/dev/TOKEN.';
  const description = 'Each key of a .env, JSON or YAML file becomes a secret. Nothing is saved until you select Import.';
  return html`${h(PageHeader, { title: 'Import secrets', description, crumbs: crumbsAbove(under && `${under}/`) })}
    <section class="form-layout">
      <form class="form" onSubmit=${submit}>
        ${h(PathField, { label: 'Folder', hint, required: true, value: folder, onChange: (typed) => update({ folder: typed }) })}
        <div class="drop" onDragOver=${drop} onDrop=${drop}>
          ${h(Icon, { name: file ? 'policy' : 'upload' })}
          ${file ? html`<p><strong>${file.name}</strong> ${soft(counted(file.bytes.length, 'byte'))}</p>` : html`<p class="soft">Drop a file here</p>`}
          <div class="actions">
            <button type="button" class="small" onClick=${reader.open}>Choose file</button>
            ${file && html`<button type="button" class="small" onClick=${() => update({ file: undefined })}>Remove file</button>`}
          </div>
        </div>
        ${reader.view}
        ${!file && h(Field, { label: 'Or paste the contents', rows: 6, placeholder: 'KEY=value', value: text, onChange: (typed) => update({ text: typed }) })}
        ${h(Field, { label: 'Format', class: 'load-mode', options: FORMATS, value: format, onChange: (chosen) => update({ format: chosen }) })}
        <label class="check">
          <input type="checkbox" checked=${expand} onChange=${() => update({ expand: !expand })} />Expand variables such as ${'${NAME}'} in a .env file
        </label>
        ${action.error && h(Result, { of: action })}
        <p class="buttons">
          ${h(Submit, { action, text: 'Import', isReady: Boolean(change.result) })}
          <a class="button" href=${folderLink(under)} onClick=${discard}>Cancel</a>
        </p>
      </form>
      ${h(KeysPreview, { change, hint: 'Choose a folder and a file to see which keys would be added or changed.' })}
    </section>
    ${h(Command, { text: `conclave secret import ${file ? quoted(file.name) : 'FILE'} ${path ? quoted(`${path}/`) : 'FOLDER'}${expand ? ' --expand' : ''}` })}`;
}
