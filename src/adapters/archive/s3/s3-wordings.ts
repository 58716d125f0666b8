// The wordings of S3 servers that say more than the error's code. A hosted service has no version.
import type { WordingTable } from '../../../core/wording.ts';

export const S3_WORDINGS = {
  /** Garage and Backblaze B2 send these with 403 AccessDenied. restic prints only the text, also of MinIO's errors. */
  full: [
    { pattern: /(?:Bucket size|Object) quota is reached/, seenIn: ['Garage 2.2.0'] },
    { pattern: /storage cap exceeded/i, seenIn: ['Backblaze B2'] },
    {
      pattern: /Bucket quota exceeded|reached its minimum free drive threshold/i,
      seenIn: ['MinIO 2025-01-20 (source)'],
    },
  ],
  /** A limit on requests or downloads, which no prune lifts. It also comes with 403 AccessDenied. */
  trafficCap: [{ pattern: /(?:transaction|bandwidth)[^.]{0,40} cap exceeded/i, seenIn: ['Backblaze B2'] }],
  /** The first group is the region that the server expects. */
  region: [{ pattern: /is wrong; expecting '([\w-]+)'/, seenIn: ['Amazon S3', 'MinIO 2025-01-20 (source)'] }],
} satisfies WordingTable;
