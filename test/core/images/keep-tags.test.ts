// A keep tag must not change what Windlass knows about an image's origin.
import { expect, it } from 'vitest';
import { separateKeepTags } from '../../../src/core/images/keep-tags.ts';
import { LABELS } from '../../../src/core/state/labels.ts';

const id = `sha256:${'a'.repeat(64)}`;
const KEEP_TAG = 'windlass-kept:12345678-aaaaaaaaaaaa';
const KEPT_DIGEST = `windlass-kept@${id}`;

it.each([
  ['a pulled image', ['postgres:16', 'postgres:16.4'], [KEPT_DIGEST], {}, [`postgres@${id}`]],
  ['a registry with a port', ['127.0.0.1:5000/shop:1'], [KEPT_DIGEST], {}, [`127.0.0.1:5000/shop@${id}`]],
  ['an image that is listed under its own name', ['wordpress:6'], [`wordpress@${id}`], {}, [`wordpress@${id}`]],
  ['a built image', ['shop-app:latest'], [KEPT_DIGEST], { [LABELS.build]: 'b' }, []],
  ['an image whose tag has moved', [], [KEPT_DIGEST], {}, []],
  ['a loaded image in the classic store', ['shop:1'], [], {}, []],
])('gives %s the digests of its own names', (_, tags, listed, labels, digests) => {
  const image = separateKeepTags({ id, tags: [...tags, KEEP_TAG], digests: listed, labels });
  expect(image).toEqual({ id, tags, digests, labels, keepTags: [KEEP_TAG] });
});
