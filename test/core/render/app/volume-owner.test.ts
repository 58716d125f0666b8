import { describe, expect, it } from 'vitest';
import { extractVolumeOwners, mergeOwners } from '../../../../src/core/render/app/volume-owner.ts';

describe('the ownership suffix', () => {
  it.each([
    ['data:/data:rw:0700:26:27', 'data:/data:rw', { volume: 'data', mode: '0700', uid: 26, gid: 27 }],
    ['data:/data:ro,z:750:0:0', 'data:/data:ro,z', { volume: 'data', mode: '0750', uid: 0, gid: 0 }],
  ])('is extracted from %j', (volume, kept, owner) =>
    expect(extractVolumeOwners('s', [volume])).toEqual({ volumes: [kept], owners: [owner], errors: [] }),
  );

  it('is extracted from the long syntax', () => {
    const mount = {
      type: 'volume',
      source: 'data',
      target: '/data',
      'x-windlass-owner': { mode: '0700', uid: 26, gid: 26 },
    };
    expect(extractVolumeOwners('s', [mount])).toEqual({
      volumes: [{ type: 'volume', source: 'data', target: '/data' }],
      owners: [{ volume: 'data', mode: '0700', uid: 26, gid: 26 }],
      errors: [],
    });
  });

  it.each(['data:/data', 'data:/data:ro', './conf:/conf:ro', '/data', { type: 'bind', source: '.', target: '/x' }])(
    'is absent from %j',
    (volume) => expect(extractVolumeOwners('s', [volume])).toEqual({ volumes: [volume], owners: [], errors: [] }),
  );

  it.each([
    ['data:/data:rw:0700', /invalid volume/],
    ['data:/data:rw:0700:26', /invalid volume/],
    ['data:/data:rw:0900:26:26', /invalid owner/],
    ['data:/data:rw:0700:-1:26', /invalid owner/],
    ['data:/data:rw:0700:26:99999999999', /invalid owner/],
    ['data:/data:rw:0700:postgres:postgres', /invalid owner/],
    ['./data:/data:rw:0700:26:26', /cannot have an owner/],
    [
      { type: 'bind', source: '/x', target: '/x', 'x-windlass-owner': { mode: '0700', uid: 1, gid: 1 } },
      /cannot have an owner/,
    ],
    [{ type: 'volume', source: 'd', target: '/x', 'x-windlass-owner': { mode: 700, uid: 1, gid: 1 } }, /invalid owner/],
    [{ type: 'volume', source: 'd', target: '/x', 'x-windlass-owner': 'me' }, /invalid owner/],
  ])('is refused in %j', (volume, expected) =>
    expect(extractVolumeOwners('s', [volume]).errors[0]?.summary).toMatch(expected),
  );

  it('may be repeated but must not conflict', () => {
    const owner = { volume: 'data', mode: '0700', uid: 1, gid: 1 };
    expect(mergeOwners([owner, { ...owner }])).toEqual({ owners: [owner], errors: [] });
    expect(mergeOwners([owner, { ...owner, uid: 2 }]).errors).toHaveLength(1);
  });
});
