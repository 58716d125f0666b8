// Derives JSON Schemas from the API's result types.
import { join } from 'node:path';
import {
  ArrayType,
  type BaseType,
  BooleanType,
  createFormatter,
  createParser,
  DEFAULT_CONFIG,
  LiteralType,
  NeverType,
  NullType,
  NumberType,
  ObjectProperty,
  ObjectType,
  SchemaGenerator,
  StringType,
  ts,
  UndefinedType,
  UnionType,
  UnknownType,
} from 'ts-json-schema-generator';

export type Schemas = Readonly<Record<string, object>>;

export interface ResultSchemas {
  /** By operation ID. */
  readonly results: Schemas;
  /** By the name of the server-sent event. */
  readonly messages: Schemas;
  readonly components: Schemas;
}

const ENTRY = join(import.meta.dirname, '../../../src/server/api/results.ts');

/** The generator evaluates types by their syntax, which fails for those that TypeScript infers from values. */
const isComputed = (node: ts.Node): boolean =>
  node.pos >= 0 &&
  (ts.isTypeNode(node) || ts.isExpressionWithTypeArguments(node)) &&
  /^(\(?(keyof )?typeof |(Static|ReturnType|Awaited|ResultOf)<)/.test(node.getText());

/** Codes are often selected from a table with a mapped type, which the generator takes for an object. */
function isAliasOfLiterals(checker: ts.TypeChecker, node: ts.Node): boolean {
  const { parent } = node;
  if (node.pos < 0 || !ts.isTypeAliasDeclaration(parent) || parent.type !== node || parent.typeParameters) return false;
  const type = checker.getTypeAtLocation(node);
  return (type.isUnion() ? type.types : [type]).every((member) => member.isStringLiteral());
}

/** Loads no library besides TypeBox: no result uses their types, and they would take most of the time. */
function createProgram(): ts.Program {
  const options: ts.CompilerOptions = {
    strict: true,
    module: ts.ModuleKind.Preserve,
    lib: ['lib.esnext.d.ts'],
    types: [],
    allowImportingTsExtensions: true,
    noEmit: true,
  };
  const host = ts.createCompilerHost(options);
  const cache = ts.createModuleResolutionCache(host.getCurrentDirectory(), (name) => name, options);
  host.resolveModuleNameLiterals = (literals, importer) =>
    literals.map(({ text }) =>
      /^(\.|typebox$)/.test(text)
        ? ts.resolveModuleName(text, importer, options, host, cache)
        : { resolvedModule: undefined },
    );
  return ts.createProgram([ENTRY], options, host);
}

/** Converts a type that the compiler has evaluated. A type is left open where it contains itself. */
function convertType(checker: ts.TypeChecker, type: ts.Type, id: string, parents: readonly ts.Type[] = []): BaseType {
  const { flags } = type;
  const convert = (inner: ts.Type, name: string | number) =>
    convertType(checker, inner, `${id}/${name}`, [...parents, type]);
  if (flags & (ts.TypeFlags.Any | ts.TypeFlags.Unknown) || parents.includes(type)) return new UnknownType();
  if (flags & ts.TypeFlags.Never) return new NeverType();
  if (flags & ts.TypeFlags.Null) return new NullType();
  if (flags & ts.TypeFlags.VoidLike) return new UndefinedType();
  if (flags & ts.TypeFlags.Boolean) return new BooleanType();
  if (flags & ts.TypeFlags.BooleanLiteral) return new LiteralType(checker.typeToString(type) === 'true');
  if (type.isStringLiteral() || type.isNumberLiteral()) return new LiteralType(type.value);
  if (flags & ts.TypeFlags.StringLike) return new StringType();
  if (flags & ts.TypeFlags.NumberLike) return new NumberType();
  if (type.isUnion()) return new UnionType(type.types.map(convert)).normalize();
  const item = checker.isArrayLikeType(type) ? type.getNumberIndexType() : undefined;
  if (item) return new ArrayType(convert(item, 'item'));
  if (type.getCallSignatures().length > 0) throw new Error(`an API result is not JSON: ${id} is a function`);
  const properties = type.getProperties().map((property) => {
    const isRequired = (property.flags & ts.SymbolFlags.Optional) === 0;
    return new ObjectProperty(property.name, convert(checker.getTypeOfSymbol(property), property.name), isRequired);
  });
  const value = type.getStringIndexType();
  return new ObjectType(id, [], properties, value ? convert(value, 'value') : true);
}

export function deriveResultSchemas(): ResultSchemas {
  const program = createProgram();
  const checker = program.getTypeChecker();
  // Later versions may add fields, so clients must allow unknown ones.
  const config = { ...DEFAULT_CONFIG, additionalProperties: true, topRef: false, encodeRefs: false };
  const parser = createParser(program, config, (chain) =>
    chain.addNodeParser({
      supportsNode: (node) => isComputed(node) || isAliasOfLiterals(checker, node),
      createType: (node) =>
        convertType(checker, checker.getTypeAtLocation(node), `${node.getSourceFile().fileName}:${node.pos}`),
    }),
  );
  const generator = new SchemaGenerator(program, parser, createFormatter(config), config);
  const declarations = program.getSourceFile(ENTRY)?.statements.filter(ts.isInterfaceDeclaration) ?? [];
  const root = declarations.filter(({ name }) => name.text === 'ApiTypes');
  const text = JSON.stringify(generator.createSchemaFromNodes(root));
  // OpenAPI keeps definitions elsewhere, allows few characters in their names, and writes tuples as JSON Schema 2020 does.
  const toName = (name: string): string => name.replace(/[^\w.-]+/g, '_');
  const { definitions } = JSON.parse(text, (key, value) => {
    if (key === '$ref') return `#/components/schemas/${toName(value.replace('#/definitions/', ''))}`;
    if (!Array.isArray(value?.items)) return value;
    const { items, additionalItems, ...rest } = value;
    return { ...rest, prefixItems: items, ...(additionalItems && { items: additionalItems }) };
  });
  const { ApiResults, StreamMessages, ApiTypes: _root, ...components } = definitions;
  return {
    results: ApiResults.properties,
    messages: StreamMessages.properties,
    components: Object.fromEntries(Object.entries(components as Schemas).map(([name, item]) => [toName(name), item])),
  };
}
