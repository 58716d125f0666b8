// Finds out which containers a run of `docker compose up` created, and which config hash and resource limits they got.
import type { CreatedContainer } from '../../core/state/desired.ts';
import type { UpInput } from '../../ports/container-engine.ts';
import type { ApiClient } from './api/client.ts';
import { type ApiContainer, composeLabel, toContainerDetail } from './api/objects.ts';
import type { StateReader } from './state-reader.ts';

/**
 * Runs `up` and then passes the project's containers to `model.recordCreated`. It does so after a failure as well,
 * because a failed `up` may have created containers too.
 */
export async function reportCreated(
  { client, inspect }: { readonly client: ApiClient } & Pick<StateReader, 'inspect'>,
  { project, services, model, signal }: UpInput,
  up: () => Promise<void>,
): Promise<void> {
  const { recordCreated } = model;
  if (!recordCreated) return up();
  const filters = JSON.stringify({ label: [`${composeLabel.project}=${project}`, `${composeLabel.oneOff}=False`] });
  const list = (): Promise<readonly ApiContainer[]> =>
    client.json({ method: 'GET', path: '/containers/json', query: { all: 1, filters }, signal });
  const existing = new Set((await list()).map(({ Id }) => Id));
  const report = async (): Promise<void> => {
    const containers: CreatedContainer[] = [];
    for (const { Id, Labels } of await list()) {
      const service = Labels?.[composeLabel.service] ?? '';
      const isNew = !existing.has(Id) && services.includes(service);
      const found = isNew ? await inspect(Id, signal) : null;
      const resources = found && toContainerDetail(found).resources;
      containers.push({ service, configHash: Labels?.[composeLabel.configHash] ?? '', isNew, resources });
    }
    recordCreated(containers);
  };
  try {
    await up();
  } catch (error) {
    // A failed report must not hide the error of `up`. Without the record, drift detection compares the containers with
    // the values that Windlass predicted for them.
    await report().catch(() => undefined);
    throw error;
  }
  await report();
}
