// Flattens an OpenAPI document into one line per route, parameter and field, without the names of its types.

// biome-ignore lint/suspicious/noExplicitAny: the document is arbitrary JSON
type Json = any;

export function listApiFields(document: Json): string[] {
  const lines = new Set<string>();
  function addSchema(schema: Json, path: string, enclosing: readonly string[]): void {
    if (typeof schema !== 'object') return;
    if (schema.$ref !== undefined) {
      const name = decodeURIComponent(schema.$ref.split('/').at(-1));
      if (!enclosing.includes(name)) addSchema(document.components.schemas[name], path, [...enclosing, name]);
      return;
    }
    for (const type of [schema.type ?? []].flat()) lines.add(`${path}: ${type}`);
    for (const one of schema.anyOf ?? schema.oneOf ?? schema.allOf ?? []) addSchema(one, path, enclosing);
    for (const item of [schema.items ?? [], schema.prefixItems ?? []].flat()) addSchema(item, `${path}[]`, enclosing);
    for (const [key, value] of Object.entries({ ...schema.properties, '*': schema.additionalProperties }))
      addSchema(value, `${path}.${key}`, enclosing);
  }
  for (const [path, methods] of Object.entries<Json>(document.paths))
    for (const [method, { parameters = [], requestBody, responses }] of Object.entries<Json>(methods)) {
      const route = `${method} ${path}`;
      lines.add(route);
      for (const { name, schema } of parameters) addSchema(schema, `${route} ?${name}`, []);
      for (const [status, body] of Object.entries<Json>({ body: requestBody, ...responses }))
        for (const { schema } of Object.values<Json>(body?.content ?? {})) addSchema(schema, `${route} ${status} `, []);
    }
  return [...lines];
}
