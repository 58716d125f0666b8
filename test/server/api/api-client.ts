// Reads the API's streams, and checks its responses against the published OpenAPI document.
import { readFileSync } from 'node:fs';
import { Ajv2020 } from 'ajv/dist/2020.js';
import { createParser } from 'eventsource-parser';
import { expect } from 'vitest';
import type { Route } from '../../../src/server/api/route.ts';
import { OPENAPI_FILE } from '../../../src/server/api/routes-fleet.ts';

export const OPENAPI = JSON.parse(readFileSync(OPENAPI_FILE, 'utf8'));
const ajv = new Ajv2020({ strict: false, inlineRefs: false }).addSchema(OPENAPI, 'api');

function expectValid(path: readonly string[], value: unknown): void {
  const pointer = path.map((part) => encodeURIComponent(part.replaceAll('/', '~1'))).join('/');
  const validate = ajv.getSchema(`api#/${pointer}`);
  if (!validate) throw new Error(`the document has no schema at ${path.join(' ')}: run \`npm run openapi\``);
  expect(validate(value) ? [] : validate.errors, path.join(' ')).toEqual([]);
}

const locateContent = ({ path, method }: Route) => ['paths', path, method.toLowerCase(), 'responses', '200', 'content'];

export const expectDocumentedResult = (route: Route, body: unknown): void =>
  expectValid([...locateContent(route), 'application/json', 'schema'], body);

export const expectDocumentedMessage = (route: Route, { event, data }: Message): void =>
  expectValid([...locateContent(route), 'text/event-stream', 'x-messages', event], data);

export const expectDocumentedError = (body: unknown): void => expectValid(['components', 'schemas', 'ErrorBody'], body);

export interface Message {
  readonly event: string;
  readonly id: string | undefined;
  // biome-ignore lint/suspicious/noExplicitAny: the tests assert its shape
  readonly data: any;
}

export function readStream(response: Response) {
  const messages: Message[] = [];
  const parser = createParser({
    onEvent: ({ event = '', id, data }) => messages.push({ event, id, data: JSON.parse(data) }),
  });
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  let taken = 0;
  return {
    /** Everything that has arrived so far. */
    messages,
    /** Waits for the next message that matches, and skips those before it. */
    async next(matches: (message: Message) => boolean = () => true): Promise<Message> {
      for (;;) {
        while (taken < messages.length) {
          const message = messages[taken++]!;
          if (matches(message)) return message;
        }
        const { done, value } = await reader.read();
        if (done) throw new Error(`the stream ended after ${JSON.stringify(messages)}`);
        parser.feed(value);
      }
    },
    close: () => reader.cancel(),
  };
}
