// Turns Compose's errors about the scratch copy into diagnostics that point into the repository.
import type { Fault } from '../../core/fault.ts';
import { keyMeant, pathOfWords } from '../../core/spec/compose-words.ts';
import { parseDocument } from '../../core/spec/document.ts';
import { FILE_BYTES } from './paths.ts';
import type { Finding, Resolution } from './resolution.ts';

export async function describeComposeError(resolution: Resolution, fault: Fault, scratchDir: string): Promise<Finding> {
  const summary = resolution.house.redact(fault.message.replaceAll(`${scratchDir}/`, '').replaceAll(scratchDir, '.'));
  const suggestion = keyMeant(summary);
  const help = suggestion === null ? fault.help : `did you mean \`${suggestion}\`?`;
  const finding = { code: 'COMPOSE_INVALID', summary, help };
  const position = /(?:^|[\s"'])([\w./-]+\.ya?ml)?:? ?(?:line )(\d+)(?::| column )?(\d+)?/.exec(summary);
  if (!position) return locateKey(resolution, finding);
  const [, file = resolution.stack.place.file, line, column = 1] = position;
  return { ...finding, place: { file, line: Number(line), column: Number(column) } };
}

/** Adds the position of the Compose key that the finding names. */
export async function locateKey({ stack, house }: Resolution, finding: Finding): Promise<Finding> {
  if (stack.layout.kind !== 'compose') return finding;
  for (const file of stack.layout.files) {
    const entry = stack.files.find(({ path }) => path === file);
    if (!entry) continue;
    const { parsed } = parseDocument(file, Buffer.from(await house.source.blob(entry.oid, FILE_BYTES)).toString());
    const key = parsed && pathOfWords(finding.summary, parsed);
    if (key) return { ...finding, place: parsed.place(key, 'key') };
  }
  return finding;
}
