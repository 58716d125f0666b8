// A minimal S3 server on loopback. It verifies signatures independently of the SDK and stores objects in files, so
// large blobs need no memory. Tests inject failures through `behave`.
import { createHash, createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import { createReadStream, createWriteStream } from 'node:fs';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';

export const ACCESS_KEY = 'AKIDWINDLASS';
export const SECRET_KEY = 'a+secret/of=the double';

interface Segment {
  readonly file: string;
  readonly start: number;
  readonly length: number;
}

interface Stored {
  readonly segments: readonly Segment[];
  readonly sizeBytes: number;
  readonly etag: string;
  readonly atMs: number;
}

interface OpenUpload {
  readonly key: string;
  readonly beganMs: number;
  readonly parts: Map<number, Stored>;
}

export interface S3Call {
  readonly method: string;
  /** The object key, without the bucket. */
  readonly key: string;
  readonly query: URLSearchParams;
  readonly headers: IncomingMessage['headers'];
  /** How many identical requests the server has received, including this one. */
  readonly nth: number;
}

export type S3Behaviour =
  | {
      readonly kind: 'answer';
      readonly status: number;
      readonly code?: string;
      readonly headers?: Record<string, string>;
      /** Closes the connection in the middle of the error document. */
      readonly breaksOff?: boolean;
    }
  | { readonly kind: 'page'; readonly status: number; readonly body?: string }
  /** Closes the connection before or after the request takes effect. */
  | { readonly kind: 'cut'; readonly when: 'before' | 'after' }
  /** Closes the connection after this many bytes of the response body. */
  | { readonly kind: 'cut-body'; readonly atByte: number }
  | { readonly kind: 'hang' }
  /** Delays the request, then handles it normally. */
  | { readonly kind: 'late'; readonly afterMs: number }
  /** Sends the response body one byte at a time. */
  | { readonly kind: 'drip'; readonly everyMs: number }
  /** Corrupts the content without changing its length. */
  | { readonly kind: 'spoil' }
  /** Sends an error document with status 200. */
  | { readonly kind: 'late-error'; readonly code: string }
  | null;

export class S3Double {
  readonly bucket = 'archives';
  readonly region = 'eu-test-1';
  readonly calls: S3Call[] = [];
  readonly objects = new Map<string, Stored>();
  readonly uploads = new Map<string, OpenUpload>();
  conditions: 'known' | 'refused' | 'ignored' = 'known';
  pageSize = 1000;
  /** If set, the bucket keeps versions, and this maps each completed upload's version to its key. */
  versions: Map<string, string> | null = null;
  behave: (call: S3Call) => S3Behaviour = () => null;
  #server: Server | null = null;
  #folder = '';
  #files = 0;

  static async start(): Promise<S3Double> {
    const double = new S3Double();
    double.#folder = await mkdtemp(join(tmpdir(), 'wl-s3-'));
    double.#server = createServer((incoming, outgoing) => {
      double.#serve(incoming, outgoing).catch(() => outgoing.destroy());
    });
    await new Promise<void>((resolve) => double.#server!.listen(0, '127.0.0.1', resolve));
    return double;
  }

  calm(): void {
    this.behave = () => null;
  }

  get endpoint(): string {
    return `http://127.0.0.1:${(this.#server!.address() as AddressInfo).port}`;
  }

  async stop(): Promise<void> {
    this.#server?.closeAllConnections();
    await new Promise((resolve) => this.#server?.close(resolve));
    await rm(this.#folder, { recursive: true, force: true });
  }

  async content(key: string): Promise<Buffer> {
    const chunks: Uint8Array[] = [];
    for await (const chunk of this.#read(this.objects.get(key)!)) chunks.push(chunk);
    return Buffer.concat(chunks);
  }

  async replace(key: string, bytes: Uint8Array): Promise<void> {
    this.objects.set(key, await this.#store(bytes));
  }

  async #store(bytes: Uint8Array): Promise<Stored> {
    const file = join(this.#folder, String(this.#files++));
    await writeFile(file, bytes);
    const etag = `"${createHash('md5').update(bytes).digest('hex')}"`;
    return { segments: [{ file, start: 0, length: bytes.length }], sizeBytes: bytes.length, etag, atMs: Date.now() };
  }

  async *#read(stored: Stored, from = 0, to = stored.sizeBytes): AsyncGenerator<Uint8Array> {
    let offset = 0;
    for (const { file, start, length } of stored.segments) {
      const first = Math.max(from - offset, 0);
      const end = Math.min(to - offset, length);
      if (end > first) yield* createReadStream(file, { start: start + first, end: start + end - 1 });
      offset += length;
    }
  }

  async #serve(incoming: IncomingMessage, outgoing: ServerResponse): Promise<void> {
    const url = new URL(incoming.url ?? '/', this.endpoint);
    const [, bucket = '', ...rest] = decodeURIComponent(url.pathname).split('/');
    const key = rest.join('/');
    const requestLine = `${incoming.method} ${incoming.url} ${incoming.headers.range ?? ''}`;
    const nth = this.calls.filter(
      (previous) => `${previous.method} ${previous.headers['x-seen']} ${previous.headers.range ?? ''}` === requestLine,
    ).length;
    const call: S3Call = {
      method: incoming.method ?? '',
      key,
      query: url.searchParams,
      headers: { ...incoming.headers, 'x-seen': incoming.url ?? '' },
      nth: nth + 1,
    };
    this.calls.push(call);
    const behaviour = this.behave(call);
    if (behaviour?.kind === 'cut' && behaviour.when === 'before') return void incoming.socket.destroy();
    const body = await this.#receive(incoming);
    if (behaviour?.kind === 'hang') return;
    if (behaviour?.kind === 'late') await new Promise((resolve) => setTimeout(resolve, behaviour.afterMs));
    const sendError = (status: number, code: string, headers: Record<string, string> = {}): void => {
      outgoing.writeHead(status, { 'content-type': 'application/xml', date: new Date().toUTCString(), ...headers });
      outgoing.end(`<?xml version="1.0"?><Error><Code>${code}</Code><Message>injected failure</Message></Error>\n`);
    };
    if (behaviour?.kind === 'answer' && behaviour.breaksOff) {
      outgoing.writeHead(behaviour.status, { 'content-length': 1_000 });
      return void outgoing.write('<?xml version="1.0"?><Error>', () => outgoing.destroy());
    }
    if (behaviour?.kind === 'answer')
      return sendError(behaviour.status, behaviour.code ?? 'SomeCode', behaviour.headers);
    if (behaviour?.kind === 'page') {
      outgoing.writeHead(behaviour.status, { 'content-type': 'text/html' });
      return void outgoing.end(behaviour.body ?? '<html>proxy error</html>');
    }
    if (behaviour?.kind === 'late-error') return sendError(200, behaviour.code);
    const signatureError = checkSignature(incoming, url, this.region);
    if (signatureError !== null) return sendError(403, signatureError);
    if (incoming.headers['x-amz-content-sha256'] !== body.sha256) return sendError(400, 'XAmzContentSHA256Mismatch');
    const md5 = incoming.headers['content-md5'];
    if (md5 !== undefined && md5 !== body.md5) return sendError(400, 'BadDigest');
    // Like a bucket with Object Lock, require Content-MD5 on uploads.
    if (md5 === undefined && call.method === 'PUT' && body.stored.sizeBytes > 0)
      return sendError(400, 'InvalidRequest');
    if (bucket !== this.bucket) return sendError(404, 'NoSuchBucket');
    const respond = async (status: number, xml = '', headers: Record<string, string> = {}): Promise<void> => {
      if (behaviour?.kind === 'cut') return void incoming.socket.destroy();
      outgoing.writeHead(status, { date: new Date().toUTCString(), ...headers });
      if (behaviour?.kind === 'drip') await drip(outgoing, Buffer.from(xml), behaviour.everyMs);
      outgoing.end(behaviour?.kind === 'drip' ? '' : xml);
    };
    const uploadId = url.searchParams.get('uploadId');
    const upload = uploadId === null ? null : this.uploads.get(uploadId);
    if (uploadId !== null && !upload) return sendError(404, 'NoSuchUpload');
    switch (call.method) {
      case 'GET':
        if (key === '' && url.searchParams.has('uploads')) return respond(200, this.#listUploads(url));
        if (key === '') return respond(200, this.#list(url));
        return this.#get(call, behaviour, outgoing, sendError);
      case 'HEAD':
        if (!this.objects.has(key)) return respond(404);
        return respond(200, '', { 'content-length': String(this.objects.get(key)!.sizeBytes) });
      case 'DELETE':
        this.versions?.delete(url.searchParams.get('versionId') ?? '');
        if (uploadId !== null) this.uploads.delete(uploadId);
        else this.objects.delete(key);
        return respond(204);
      case 'POST':
        if (url.searchParams.has('uploads')) {
          const id = randomBytes(8).toString('hex');
          this.uploads.set(id, { key, beganMs: Date.now(), parts: new Map() });
          return respond(
            200,
            `<InitiateMultipartUploadResult><UploadId>${id}</UploadId></InitiateMultipartUploadResult>`,
          );
        }
        if (!upload) return sendError(400, 'InvalidRequest');
        return this.#complete(uploadId!, upload, await readFile(body.file, 'utf8'), respond, sendError);
      case 'PUT':
        return this.#put(call, upload, body.stored, respond, sendError);
      default:
        return sendError(405, 'MethodNotAllowed');
    }
  }

  async #put(
    { key, query, headers }: S3Call,
    upload: OpenUpload | null | undefined,
    stored: Stored,
    respond: (status: number, xml: string, headers?: Record<string, string>) => Promise<void>,
    sendError: (status: number, code: string) => void,
  ): Promise<void> {
    if (upload) {
      const number = Number(query.get('partNumber'));
      if (!(number >= 1 && number <= 10_000)) return sendError(400, 'InvalidArgument');
      const source = headers['x-amz-copy-source'];
      const part = source === undefined ? stored : this.#slice(String(source), headers);
      if (part === null) return sendError(404, 'NoSuchKey');
      upload.parts.set(number, part);
      return respond(
        200,
        source === undefined
          ? ''
          : `<CopyPartResult><ETag>${part.etag.replaceAll('"', '&quot;')}</ETag></CopyPartResult>`,
        { etag: part.etag },
      );
    }
    if (headers['if-none-match'] !== undefined && this.conditions !== 'ignored') {
      if (this.conditions === 'refused') return sendError(501, 'NotImplemented');
      if (this.objects.has(key)) return sendError(412, 'PreconditionFailed');
    }
    const source = headers['x-amz-copy-source'];
    if (source !== undefined) {
      const copied = this.objects.get(decodeURIComponent(String(source)).replace(`/${this.bucket}/`, ''));
      if (!copied) return sendError(404, 'NoSuchKey');
      this.objects.set(key, { ...copied, atMs: Date.now() });
      return respond(200, `<CopyObjectResult><ETag>${copied.etag.replaceAll('"', '&quot;')}</ETag></CopyObjectResult>`);
    }
    this.objects.set(key, stored);
    return respond(200, '', { etag: stored.etag });
  }

  async #receive(incoming: IncomingMessage) {
    const file = join(this.#folder, String(this.#files++));
    const [sha256, md5] = [createHash('sha256'), createHash('md5')];
    let sizeBytes = 0;
    await pipeline(
      incoming,
      async function* (source) {
        for await (const chunk of source) {
          sha256.update(chunk);
          md5.update(chunk);
          sizeBytes += chunk.length;
          yield chunk;
        }
      },
      createWriteStream(file),
    );
    const digest = md5.digest();
    const etag = `"${digest.toString('hex')}"`;
    const stored: Stored = { segments: [{ file, start: 0, length: sizeBytes }], sizeBytes, etag, atMs: Date.now() };
    return { file, sha256: sha256.digest('hex'), md5: digest.toString('base64'), stored };
  }

  async #get(
    call: S3Call,
    behaviour: S3Behaviour,
    outgoing: ServerResponse,
    sendError: (status: number, code: string, headers?: Record<string, string>) => void,
  ): Promise<void> {
    const stored = this.objects.get(call.key);
    if (!stored) return sendError(404, 'NoSuchKey');
    const range = /^bytes=(\d+)-(\d*)$/.exec(call.headers.range ?? '');
    const from = Number(range?.[1] ?? 0);
    const to = Math.min(stored.sizeBytes, range?.[2] ? Number(range[2]) + 1 : stored.sizeBytes);
    if (range && from >= stored.sizeBytes)
      return sendError(416, 'InvalidRange', { 'content-range': `bytes */${stored.sizeBytes}` });
    outgoing.writeHead(range ? 206 : 200, {
      'content-length': to - from,
      etag: stored.etag,
      date: new Date().toUTCString(),
      ...(range ? { 'content-range': `bytes ${from}-${to - 1}/${stored.sizeBytes}` } : {}),
    });
    let sent = 0;
    for await (const chunk of this.#read(stored, from, to)) {
      const bytes = Buffer.from(chunk);
      if (behaviour?.kind === 'spoil') bytes[0]! ^= 1;
      if (behaviour?.kind === 'drip') await drip(outgoing, bytes, behaviour.everyMs);
      if (behaviour?.kind === 'cut-body' && sent + bytes.length > behaviour.atByte) {
        outgoing.write(bytes.subarray(0, behaviour.atByte - sent), () => outgoing.destroy());
        return;
      }
      sent += bytes.length;
      if (outgoing.destroyed) return;
      if (behaviour?.kind === 'drip') continue;
      if (!outgoing.write(bytes)) await new Promise((resolve) => outgoing.once('drain', resolve));
    }
    outgoing.end();
  }

  #slice(source: string, headers: IncomingMessage['headers']): Stored | null {
    const stored = this.objects.get(decodeURIComponent(source).replace(`/${this.bucket}/`, ''));
    const range = /^bytes=(\d+)-(\d+)$/.exec(String(headers['x-amz-copy-source-range']));
    if (!stored || !range) return null;
    const [from, to] = [Number(range[1]), Number(range[2]) + 1];
    const segments: Segment[] = [];
    let offset = 0;
    for (const { file, start, length } of stored.segments) {
      const first = Math.max(from - offset, 0);
      const end = Math.min(to - offset, length);
      if (end > first) segments.push({ file, start: start + first, length: end - first });
      offset += length;
    }
    return { segments, sizeBytes: to - from, etag: `"${randomBytes(16).toString('hex')}"`, atMs: Date.now() };
  }

  async #complete(
    uploadId: string,
    upload: OpenUpload,
    xml: string,
    respond: (status: number, xml: string, headers: Record<string, string>) => Promise<void>,
    sendError: (status: number, code: string) => void,
  ): Promise<void> {
    const parts = xml.match(/<Part>.*?<\/Part>/g) ?? [];
    const segments: Segment[] = [];
    let sizeBytes = 0;
    for (const element of parts) {
      const number = /<PartNumber>(\d+)</.exec(element)?.[1];
      const etag = /<ETag>([^<]+)</.exec(element)?.[1]?.replaceAll('&quot;', '"');
      const part = upload.parts.get(Number(number));
      if (part?.etag !== etag) return sendError(400, 'InvalidPart');
      segments.push(...part!.segments);
      sizeBytes += part!.sizeBytes;
    }
    if (parts.length === 0) return sendError(400, 'MalformedXML');
    this.objects.set(upload.key, {
      segments,
      sizeBytes,
      etag: `"${randomBytes(16).toString('hex')}-${parts.length}"`,
      atMs: Date.now(),
    });
    this.uploads.delete(uploadId);
    this.versions?.set(uploadId, upload.key);
    await respond(200, '<CompleteMultipartUploadResult/>', this.versions ? { 'x-amz-version-id': uploadId } : {});
  }

  #list(url: URL): string {
    const prefix = url.searchParams.get('prefix') ?? '';
    const after = url.searchParams.get('continuation-token') ?? '';
    const keys = [...this.objects.keys()].filter((key) => key.startsWith(prefix) && key > after).sort();
    const page = keys.slice(0, this.pageSize);
    const isMore = keys.length > page.length;
    const entries = page.map((key) => {
      const { sizeBytes, etag, atMs } = this.objects.get(key)!;
      return `<Contents><Key>${key}</Key><LastModified>${new Date(atMs).toISOString()}</LastModified><ETag>${etag.replaceAll('"', '&quot;')}</ETag><Size>${sizeBytes}</Size></Contents>`;
    });
    const more = isMore ? `<NextContinuationToken>${page.at(-1)}</NextContinuationToken>` : '';
    return `<?xml version="1.0"?><ListBucketResult><IsTruncated>${isMore}</IsTruncated>${more}${entries.join('')}</ListBucketResult>`;
  }

  #listUploads(url: URL): string {
    const prefix = url.searchParams.get('prefix') ?? '';
    const after = `${url.searchParams.get('key-marker') ?? ''} ${url.searchParams.get('upload-id-marker') ?? ''}`;
    const formatMarker = ([id, { key }]: [string, OpenUpload]): string => `${key} ${id}`;
    const remaining = [...this.uploads]
      .filter(([, upload]) => upload.key.startsWith(prefix))
      .sort((a, b) => (formatMarker(a) < formatMarker(b) ? -1 : 1))
      .filter((upload) => formatMarker(upload) > after);
    const page = remaining.slice(0, this.pageSize);
    const entries = page.map(
      ([id, { key, beganMs }]) =>
        `<Upload><Key>${key}</Key><UploadId>${id}</UploadId><Initiated>${new Date(beganMs).toISOString()}</Initiated></Upload>`,
    );
    const isMore = remaining.length > page.length;
    const [id, { key }] = page.at(-1) ?? ['', { key: '' }];
    const more = isMore ? `<NextKeyMarker>${key}</NextKeyMarker><NextUploadIdMarker>${id}</NextUploadIdMarker>` : '';
    return `<ListMultipartUploadsResult><IsTruncated>${isMore}</IsTruncated>${more}${entries.join('')}</ListMultipartUploadsResult>`;
  }
}

const hmac = (key: string | Buffer, text: string): Buffer => createHmac('sha256', key).update(text).digest();

/** Recomputes the request's Signature Version 4. Returns an S3 error code, or null if the signature is valid. */
function checkSignature(incoming: IncomingMessage, url: URL, region: string): string | null {
  const found =
    /^AWS4-HMAC-SHA256 Credential=([^/]+)\/(\d{8})\/([^/]+)\/s3\/aws4_request, ?SignedHeaders=([^,]+), ?Signature=([0-9a-f]{64})$/.exec(
      incoming.headers.authorization ?? '',
    );
  if (!found) return 'AccessDenied';
  const [, id = '', day = '', signedRegion = '', names = '', signature = ''] = found;
  if (id !== ACCESS_KEY) return 'InvalidAccessKeyId';
  if (signedRegion !== region) return 'AuthorizationHeaderMalformed';
  const time = String(incoming.headers['x-amz-date']);
  const atMs = Date.parse(time.replace(/^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/, '$1-$2-$3T$4:$5:$6Z'));
  if (!(Math.abs(Date.now() - atMs) < 15 * 60_000)) return 'RequestTimeTooSkewed';
  const signed = names.split(';');
  for (const needed of ['host', 'x-amz-content-sha256', 'x-amz-date'])
    if (!signed.includes(needed)) return 'AccessDenied';
  // Every x-amz header must be signed.
  for (const name of Object.keys(incoming.headers))
    if (name.startsWith('x-amz-') && !signed.includes(name)) return 'AccessDenied';
  const encode = (text: string): string =>
    encodeURIComponent(text).replace(
      /[!'()*]/g,
      (character) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`,
    );
  const query = [...url.searchParams]
    .map(([name, value]) => `${encode(name)}=${encode(value)}`)
    .sort()
    .join('&');
  const path = decodeURIComponent(url.pathname).split('/').map(encode).join('/');
  const canonical = [
    incoming.method,
    path,
    query,
    ...signed.map((name) => `${name}:${String(incoming.headers[name]).trim().replace(/ +/g, ' ')}`),
    '',
    names,
    incoming.headers['x-amz-content-sha256'],
  ].join('\n');
  const scope = `${day}/${signedRegion}/s3/aws4_request`;
  const text = ['AWS4-HMAC-SHA256', time, scope, createHash('sha256').update(canonical).digest('hex')].join('\n');
  const key = hmac(hmac(hmac(hmac(`AWS4${SECRET_KEY}`, day), signedRegion), 's3'), 'aws4_request');
  return timingSafeEqual(hmac(key, text), Buffer.from(signature, 'hex')) ? null : 'SignatureDoesNotMatch';
}

/** Stops when the client disconnects. */
async function drip(outgoing: ServerResponse, bytes: Uint8Array, everyMs: number): Promise<void> {
  for (const byte of bytes) {
    if (outgoing.destroyed) return;
    outgoing.write(Buffer.of(byte));
    await new Promise((resolve) => setTimeout(resolve, everyMs));
  }
}
