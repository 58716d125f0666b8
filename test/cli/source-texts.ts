// Lists the texts that a source file can produce, without running it. Comments are not among them.
import { parseAst } from 'vite';

/** Stands for a part of a text that is known only at run time. */
export const UNKNOWN = '§';
/** Each condition in a template doubles its texts. */
const MAX_VARIANTS = 64;

// biome-ignore lint/suspicious/noExplicitAny: the walk treats all kinds of syntax nodes alike
type Node = any;

interface Scope {
  readonly code: string;
  /** The texts of constants and other known expressions, by their source code. */
  readonly values: Map<string, readonly string[]>;
}

const concatenate = (parts: readonly (readonly string[])[]): readonly string[] =>
  parts.reduce(
    (heads, tails) => heads.flatMap((head) => tails.map((tail) => head + tail)).slice(0, MAX_VARIANTS),
    [''],
  );

/** Returns the texts of an expression, or null if it is not visibly a string. Passes its opaque parts to `visit`. */
function expand(node: Node, scope: Scope, visit: (node: Node) => void): readonly string[] | null {
  const expandPart = (part: Node): readonly string[] => {
    const texts = expand(part, scope, visit);
    if (texts === null) visit(part);
    return texts ?? [UNKNOWN];
  };
  switch (node.type) {
    case 'Literal':
      return typeof node.value === 'string' ? [node.value] : null;
    case 'JSXText':
      return [node.value.replaceAll(/\s+/g, ' ')];
    case 'Identifier':
    case 'CallExpression':
      return scope.values.get(scope.code.slice(node.start, node.end)) ?? null;
    case 'JSXExpressionContainer':
      return expandPart(node.expression);
    case 'JSXElement':
      visit(node.openingElement);
      return concatenate([['\n'], ...node.children.map(expandPart), ['\n']]);
    case 'ConditionalExpression':
      return [...new Set([...expandPart(node.consequent), ...expandPart(node.alternate)])];
    case 'BinaryExpression':
      return node.operator === '+' ? concatenate([expandPart(node.left), expandPart(node.right)]) : null;
    case 'TemplateLiteral':
      return concatenate(
        node.quasis.flatMap((quasi: Node, index: number) => [
          [quasi.value.cooked ?? quasi.value.raw],
          quasi.tail ? [''] : expandPart(node.expressions[index]),
        ]),
      );
    default:
      return null;
  }
}

/**
 * Follows both branches of conditions and fills in local constants, so a command that is built in steps is seen whole.
 * `known` gives the values of other expressions.
 */
export function listSourceTexts(code: string, known: Readonly<Record<string, readonly string[]>> = {}, jsx = false) {
  const texts = new Set<string>();

  function walkBlock(statements: readonly Node[], outer: Scope): void {
    const scope = { code, values: new Map(outer.values) };
    const isConstant = (statement: Node): boolean => statement.kind === 'const';
    for (const { id, init } of statements.filter(isConstant).flatMap(({ declarations }) => declarations)) {
      const values = id.type === 'Identifier' && init ? expand(init, scope, (part) => walk(part, scope)) : null;
      if (values !== null) scope.values.set(id.name, values);
      else walk([id.type === 'Identifier' ? null : id, init], scope);
    }
    for (const statement of statements) if (!isConstant(statement)) walk(statement, scope);
  }

  function walk(node: Node, scope: Scope): void {
    if (typeof node !== 'object' || node === null) return;
    const values = expand(node, scope, (part) => walk(part, scope));
    if (values !== null) for (const value of values) texts.add(value);
    else if (node.type === 'Program' || node.type === 'BlockStatement') walkBlock(node.body, scope);
    else for (const child of Object.values(node)) walk(child, scope);
  }

  walk(parseAst(code, { lang: jsx ? 'tsx' : 'ts' }), { code, values: new Map(Object.entries(known)) });
  return [...texts];
}
