// A bundler plugin that replaces the imports of Node's own modules. An import reads all exports of the module, and some
// of those load large parts of Node, such as its WebSocket client. `getBuiltinModule` reads only the ones in use.

const IMPORT = /^import (?:(.+) from )?"(node:[\w/]+)";$/gm;
const CLAUSE = /^(?:(?:\* as )?([\w$]+))?(?:, )?(\{.*\})?$/;

export const requireBuiltins = {
  name: 'require-builtins',
  renderChunk: (code) => ({ code: code.replace(IMPORT, rewriteImport), map: null }),
};

function rewriteImport(statement, clause = '', id) {
  const parts = CLAUSE.exec(clause);
  if (!parts) return statement;
  const [, whole, named] = parts;
  return [whole, named?.replaceAll(' as ', ': ')]
    .filter(Boolean)
    .map((target) => `const ${target} = globalThis.process.getBuiltinModule("${id}");`)
    .join(' ');
}
