// Moves the code of the bundle's largest chunks into scripts, which src/code-cache.ts loads. Node.js can cache the code
// of a script after it has run, but not that of a module. Each chunk stays a module with the same imports and exports.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { Script } from 'node:vm';

/** A smaller chunk compiles too fast to gain from the cache. */
const MIN_CHUNK_BYTES = 1_000_000;

export async function moveChunksToScripts(folder, minBytes = MIN_CHUNK_BYTES) {
  const { parseAst } = await import('vite');
  const read = (name) => readFileSync(path.join(folder, name), 'utf8');
  const parsed = new Map();
  const parse = (name) => parsed.get(name) ?? parsed.set(name, parseAst(read(name))).get(name);
  const large = readdirSync(folder).filter((name) => name.endsWith('.mjs') && read(name).length >= minBytes);
  const checked = new Set();
  for (const name of large) assertConstantBindings(name, parse, checked);
  for (const name of large) {
    const scriptName = name.replace(/\.mjs$/, '.cjs');
    const { wrapper, script } = splitChunk(read(name), parse(name), scriptName);
    // This throws on syntax that only a module may have, such as a top-level `await` or `export const`.
    new Script(script, { filename: scriptName });
    writeFileSync(path.join(folder, scriptName), script);
    writeFileSync(path.join(folder, name), wrapper);
  }
}

/**
 * A script gets and returns plain values, whereas an import follows its variable. The two are equal only if no chunks
 * import each other, and no function assigns to an exported variable.
 */
function assertConstantBindings(name, parse, checked, importers = []) {
  if (importers.includes(name)) throw new Error(`the chunks import each other: ${[...importers, name].join(' > ')}`);
  if (checked.has(name)) return;
  checked.add(name);
  const { body } = parse(name);
  const exported = new Set(listExports(body));
  const assigned = body.flatMap(listLateAssignments).find((variable) => exported.has(variable));
  if (assigned) throw new Error(`a function in ${name} assigns to the export ${assigned}: export a getter instead`);
  for (const { type, source } of body)
    if (type === 'ImportDeclaration' && source.value.startsWith('./'))
      assertConstantBindings(source.value.slice(2), parse, checked, [...importers, name]);
}

/** Returns the variables that the functions in a statement assign to, without those that they also declare. */
function listLateAssignments(statement) {
  const assigned = [];
  const declared = [];
  visit(statement, (node, isInFunction) => {
    if (node.params) declared.push(...node.params);
    if (!isInFunction) return;
    if (node.type === 'VariableDeclarator') declared.push(node.id);
    if (node.type === 'UpdateExpression') assigned.push(node.argument);
    if (/^(AssignmentExpression|ForInStatement|ForOfStatement)$/.test(node.type)) assigned.push(node.left);
  });
  const locals = new Set(declared.flatMap(listVariables));
  return assigned.flatMap(listVariables).filter((variable) => !locals.has(variable));
}

/** Returns the variables that a declaration or the target of an assignment names, such as `a` and `b` in `[a, { b }]`. */
function listVariables(target) {
  if (target?.type === 'Identifier') return [target.name];
  if (!/Pattern$|^Property$|^RestElement$/.test(target?.type)) return [];
  return (target.elements ?? target.properties ?? [target.value ?? target.left ?? target.argument]).flatMap(
    listVariables,
  );
}

/** The script is one function, which takes the chunk's imports and returns its exports. */
function splitChunk(code, { body }, scriptName) {
  const statements = body.filter((node) => /^(Import|Export\w+)Declaration$/.test(node.type) && !node.declaration);
  const edits = statements.map(({ start, end }) => ({ start, end, text: '' }));
  visit(body, ({ type, meta, start, end }) => {
    if (type === 'MetaProperty' && meta.name === 'import') edits.push({ start, end, text: '$importMeta' });
    if (type === 'ImportExpression') edits.push({ start, end: start + 'import'.length, text: '$import' });
  });
  edits.sort((a, b) => a.start - b.start);
  const pieces = edits.map(({ start, text }, index) => code.slice(edits[index - 1]?.end ?? 0, start) + text);
  const imported = statements
    .filter(({ type }) => type === 'ImportDeclaration')
    .flatMap(({ specifiers }) => specifiers.map(({ local }) => local.name))
    .join(', ');
  const exported = listExports(body).join(', ');
  return {
    script: [
      `(function ($importMeta, $import, ${imported}) { 'use strict';`,
      pieces.join('') + code.slice(edits.at(-1).end),
      `return { ${exported} }; })\n`,
    ].join('\n'),
    wrapper: [
      `import { runCachedScript as $run } from './code-cache.mjs';`,
      ...statements.map(({ start, end }) => code.slice(start, end)),
      `const { ${exported} } = $run(import.meta.dirname + '/${scriptName}')(`,
      `  import.meta, (id, options) => import(id, options), ${imported});\n`,
    ].join('\n'),
  };
}

/** Returns the variables that a chunk exports, without those that it only passes on from an import. */
function listExports(body) {
  const listLocals = (type) =>
    body
      .filter((node) => node.type === type && (type === 'ImportDeclaration' || !node.source))
      .flatMap(({ specifiers }) => specifiers.map(({ local }) => local.name));
  const imported = new Set(listLocals('ImportDeclaration'));
  return [...new Set(listLocals('ExportNamedDeclaration'))].filter((name) => !imported.has(name));
}

function visit(node, onNode, isInFunction = false) {
  if (node === null || typeof node !== 'object') return;
  if (node.type) onNode(node, isInFunction);
  const isInside = isInFunction || /Function|^ClassBody$/.test(node.type);
  for (const child of Object.values(node)) visit(child, onNode, isInside);
}
