// `POST /webhook`: verifies a forge's delivery, tells the controller to fetch, and answers without waiting for it.
import type { IncomingMessage } from 'node:http';
import { callsForFetch, createDeliveryVerifier, type DeliveryVerifier } from '../core/forge/webhook.ts';
import type { Router, ServerContext } from './context.ts';
import { HttpError } from './errors.ts';

/** GitHub sends no larger payload. The body is hashed as it arrives, so its size costs no memory. */
const MAX_BODY_BYTES = 25 * 1024 * 1024;

const refuseUnverified = (): HttpError =>
  new HttpError(
    'UNAUTHORIZED',
    'the signature or token of the webhook is missing or wrong',
    "give the forge the secret in the controller's api.webhookSecretFile",
  );

const refuseLarge = (): HttpError =>
  new HttpError(
    'BODY_TOO_LARGE',
    `the payload is larger than ${MAX_BODY_BYTES} bytes`,
    'run `windlass reconcile --all`',
  );

export function mountWebhook(router: Router, context: ServerContext): void {
  const { app, log, readWebhookSecrets } = context;
  let hasWarned = false;
  router.post('/webhook', async (request) => {
    const header = (name: string): string | undefined => request.req.header(name);
    const secrets = readWebhookSecrets();
    // The sender is not told whether there is a secret, so the operator needs the log.
    if (secrets.length === 0 && !hasWarned) {
      hasWarned = true;
      log({ level: 'warning', message: 'refused a webhook because no secret is set; set api.webhookSecretFile' });
    }
    const verifiers = secrets.flatMap((secret) => createDeliveryVerifier(secret, header, app.system.nowMs()) ?? []);
    if (verifiers.length === 0) throw refuseUnverified();
    if (Number(header('content-length')) > MAX_BODY_BYTES) throw refuseLarge();
    await hashBody(context, request.env.incoming, verifiers);
    if (!verifiers.some((verifier) => verifier.isAuthentic())) throw refuseUnverified();
    if (!callsForFetch(header)) return request.json({ status: 'ignored' });
    app.serving.notifyWebhook();
    return request.json({ status: 'accepted' }, 202);
  });
  router.all('/webhook', () => {
    throw new HttpError('METHOD_NOT_ALLOWED', 'webhooks must use POST', 'set the method in the forge', {
      Allow: 'POST',
    });
  });
}

async function hashBody(
  { waitForWebhookTurn }: ServerContext,
  incoming: IncomingMessage,
  verifiers: readonly DeliveryVerifier[],
): Promise<void> {
  let size = 0;
  try {
    for await (const chunk of incoming.iterator({ destroyOnReturn: false })) {
      size += chunk.length;
      if (size > MAX_BODY_BYTES) break;
      // Pace the hashing of each chunk, because anyone can send a large body with a wrong signature. The first chunk is
      // covered by the wait that the request has already had.
      if (size > chunk.length) await waitForWebhookTurn(incoming);
      for (const verifier of verifiers) verifier.update(chunk);
    }
  } catch {
    throw new HttpError('USAGE', 'the payload is incomplete', 'send the webhook again');
  }
  if (size > MAX_BODY_BYTES) throw refuseLarge();
}
