// Builds the OpenAPI document from the route table and the schemas of its results.
import type { Parameters } from '../../../src/server/api/parameters.ts';
import { API_PREFIX, getRole, type Route } from '../../../src/server/api/route.ts';
import type { ResultSchemas } from './result-schemas.ts';

const PATH_PARAMETERS: Readonly<Record<string, string>> = {
  id: 'A stack: `NAME`, `NAME@NODE`, or `root` for the project in the root folder of the repository.',
  archive: 'The ID of an archive, or at least its first 8 digits.',
  name: 'The ID of a request.',
};

const ERRORS: Readonly<Record<string, string>> = {
  400: 'A parameter is unknown or invalid.',
  401: 'The token is missing or wrong.',
  403: 'The token is read-only, or the request came from another site.',
  404: 'The stack, archive or request does not exist.',
  409: 'The stack is locked, or an operator must fix something first.',
  422: "The stack's declaration is invalid.",
  429: 'The rate limit is reached.',
  503: 'An engine, the source, the vault or an archive store failed, or the controller is busy.',
  default: 'Another error.',
};

const asJson = (schema: object) => ({ 'application/json': { schema } });

function listRequired(fields: Parameters): object {
  const required = Object.keys(fields).filter((name) => fields[name]?.isRequired);
  return required.length > 0 ? { required } : {};
}

const toBodySchema = (fields: Parameters) => ({
  type: 'object',
  properties: Object.fromEntries(
    Object.entries(fields).map(([name, { description, schema }]) => [name, { description, ...schema }]),
  ),
  ...listRequired(fields),
  additionalProperties: false,
});

function listParameters({ path, query = {} }: Route): readonly object[] {
  const inPath = [...path.matchAll(/\{(\w+)\}/g)].map(([, name = '']) => ({
    name,
    in: 'path',
    required: true,
    description: PATH_PARAMETERS[name],
    schema: { type: 'string' },
  }));
  const inQuery = Object.entries(query).map(([name, { description, schema, isRequired }]) => ({
    name,
    in: 'query',
    required: isRequired,
    description,
    schema,
  }));
  return [...inPath, ...inQuery];
}

function describeOperation(route: Route, { results, messages }: ResultSchemas): object {
  // The schema of `never` is `{ not: {} }`.
  const result = 'not' in (results[route.id] ?? {}) ? undefined : results[route.id];
  if (!result && !route.messages) throw new Error(`ApiResults has no type for the route ${route.id}`);
  const names = route.messages ?? (route.method === 'POST' ? (['note', 'result', 'error'] as const) : undefined);
  const stream = names && {
    schema: { type: 'string', description: '`x-messages` has the schema of the JSON data of each server-sent event.' },
    'x-messages': Object.fromEntries(names.map((name) => [name, messages[name]])),
  };
  const errors = Object.keys(ERRORS).filter((status) => status !== '403' || route.method === 'POST');
  return {
    operationId: route.id,
    summary: route.summary,
    security: [{ token: [getRole(route)] }],
    parameters: listParameters(route),
    requestBody: route.body && { content: asJson(toBodySchema(route.body)) },
    responses: {
      200: { description: 'The result.', content: { ...(result && asJson(result)), 'text/event-stream': stream } },
      ...Object.fromEntries(errors.map((status) => [status, { $ref: `#/components/responses/${status}` }])),
    },
  };
}

export function buildDocument(routes: readonly Route[], schemas: ResultSchemas): object {
  const paths = [...Map.groupBy(routes, ({ path }) => path)].map(([path, operations]) => [
    path,
    Object.fromEntries(operations.map((route) => [route.method.toLowerCase(), describeOperation(route, schemas)])),
  ]);
  const error = asJson({ $ref: '#/components/schemas/ErrorBody' });
  return {
    openapi: '3.1.0',
    info: {
      title: 'Windlass API',
      version: '1',
      description: "The controller's HTTP API. Results have the shapes that the CLI prints with `-o json`.",
      license: { name: 'Apache-2.0', identifier: 'Apache-2.0' },
    },
    servers: [{ url: API_PREFIX }],
    paths: Object.fromEntries(paths),
    components: {
      securitySchemes: { token: { type: 'http', scheme: 'bearer' } },
      responses: Object.fromEntries(
        Object.entries(ERRORS).map(([status, description]) => [status, { description, content: error }]),
      ),
      schemas: schemas.components,
    },
  };
}
