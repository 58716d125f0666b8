// Lets a controller learn with a single request whether another host has added a manifest to a remote store.
import type { ChangeSignal } from '../../../ports/installation.ts';
import type { RemoteObjects } from './remote-objects.ts';

const SIGNAL_KEY = 'signal';
const MAX_SIGNAL_BYTES = 4_096;

/** For S3, where listing the folder of the manifests is one request, and shows every change by itself. */
export const signalByListing = (objects: RemoteObjects, locateFolder: () => Promise<string>): ChangeSignal => ({
  async read() {
    const listed = await objects.list(await locateFolder());
    return listed
      .map(({ key, sizeBytes, version }) => `${key} ${sizeBytes} ${version}`)
      .sort()
      .join();
  },
  send: async () => {},
});

/**
 * For SFTP, where a listing takes four requests. The sender changes the size of a file, because not every server keeps
 * the modification times of folders.
 */
export const signalByFileSize = (objects: RemoteObjects): ChangeSignal => ({
  read: async () => String(await objects.getSize(SIGNAL_KEY)),
  async send() {
    const sizeBytes = (await objects.getSize(SIGNAL_KEY)) ?? 0;
    await objects.write(SIGNAL_KEY, new Uint8Array((sizeBytes % MAX_SIGNAL_BYTES) + 1));
  },
});
