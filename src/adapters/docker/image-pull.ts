// Pulls an image through the Engine API, which reports failures in the progress stream and not in the HTTP status.
import { Fault } from '../../core/fault.ts';
import { parseJsonMap } from '../../core/json.ts';
import { type ApiClient, toAbortFault } from './api/client.ts';
import { BoundedLineSplitter } from './api/log-stream.ts';
import { classifyEngineError } from './engine-errors.ts';

/** None of these runs the images of another. The engine judges all other names, such as `aarch64` or `386`. */
const ARCHITECTURES: ReadonlySet<string> = new Set(['amd64', 'arm64', 'ppc64le', 'riscv64', 's390x']);

/** Throws IMAGE_MISSING or IMAGE_PULL_FAILED. */
export async function pullImage(
  client: ApiClient,
  image: string,
  auth: string | null,
  signal: AbortSignal,
  platform?: string,
): Promise<void> {
  const { name, tag } = splitImage(image);
  const splitter = new BoundedLineSplitter();
  let failure: string | null = null;
  const handleLine = (text: string): void => {
    const line = parseJsonMap(text);
    if (line !== null) failure = readError(line) ?? failure;
  };
  try {
    const body = await client.stream({
      method: 'POST',
      path: '/images/create',
      query: { fromImage: name, tag, ...(platform === undefined ? {} : { platform }) },
      headers: auth === null ? {} : { 'x-registry-auth': auth },
      signal,
      // The engine sends the response headers only after the registry has responded.
      deadlineMs: 120_000,
    });
    for await (const chunk of body as AsyncIterable<Buffer>)
      for (const { text } of splitter.push(chunk)) handleLine(text);
    for (const { text } of splitter.flush()) handleLine(text);
  } catch (error) {
    if (signal.aborted) throw toAbortFault(signal);
    if (!(error instanceof Fault)) {
      throw new Fault('ENGINE_UNREACHABLE', `lost the connection to the Docker engine while pulling ${image}`, {
        data: { image },
        cause: error,
      });
    }
    if (error.code !== 'ENGINE_REFUSED')
      throw error.code === 'IMAGE_MISSING' ? createPullFault(image, error.message) : error;
    throw createPullFault(image, error.message);
  }
  if (failure !== null) throw createPullFault(image, failure);
  if (platform !== undefined) await assertPlatform(client, image, platform, signal);
}

/**
 * The containerd store pulls an image that exists for only one platform, whichever was asked for. Creating the container
 * would fail, but only after the hooks have run.
 */
async function assertPlatform(client: ApiClient, image: string, platform: string, signal: AbortSignal): Promise<void> {
  const { Descriptor, Os, Architecture } = await client.json<{
    readonly Descriptor?: { readonly mediaType?: string } | null;
    readonly Os?: string;
    readonly Architecture?: string;
  }>({ method: 'GET', path: `/images/${encodeURIComponent(image)}/json`, signal });
  const isSinglePlatform = /\.manifest\.v\d/.test(Descriptor?.mediaType ?? '');
  const [, wanted = ''] = platform.split('/');
  if (isSinglePlatform && ARCHITECTURES.has(wanted) && ARCHITECTURES.has(Architecture ?? '') && wanted !== Architecture)
    throw new Fault(
      'IMAGE_PULL_FAILED',
      `cannot pull ${image}: it exists only for ${Os}/${Architecture}, and not for ${platform}`,
      { data: { image, platform } },
    );
}

/** The API has deprecated `error` in favour of `errorDetail`, which may consist of only a code. */
function readError(line: Readonly<Record<string, unknown>>): string | null {
  const detail = line['errorDetail'] as { readonly message?: unknown; readonly code?: unknown } | null | undefined;
  for (const message of [detail?.message, line['error']])
    if (typeof message === 'string' && message !== '') return message;
  return detail ? `the engine reported error ${String(detail.code ?? 'without details')}` : null;
}

function createPullFault(image: string, message: string): Fault {
  const code =
    classifyEngineError(message, 'IMAGE_PULL_FAILED').code === 'IMAGE_MISSING' ? 'IMAGE_MISSING' : 'IMAGE_PULL_FAILED';
  return new Fault(code, `cannot pull ${image}: ${message}`, { data: { image } });
}

// The tag defaults to `latest`, because without one the engine would pull every tag.
export function splitImage(image: string): { readonly name: string; readonly tag: string } {
  const digestStart = image.indexOf('@');
  if (digestStart >= 0)
    return { name: image.slice(0, digestStart).replace(/:[^:/]+$/, ''), tag: image.slice(digestStart + 1) };
  const colon = image.lastIndexOf(':');
  return colon > image.lastIndexOf('/')
    ? { name: image.slice(0, colon), tag: image.slice(colon + 1) }
    : { name: image, tag: 'latest' };
}
