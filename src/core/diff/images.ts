// Compares a container's image with the one that its service should run.
import type { DesiredService } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import type { Cause } from './change.ts';
import type { ServiceContext } from './context.ts';
import { findObservedImage } from './observed-index.ts';

export function findImageChange(
  { index }: ServiceContext,
  service: DesiredService,
  container: ObservedContainer,
): { cause: Cause; detail: string } | null {
  const image = findObservedImage(index, service.image);
  if (!image || image.id === container.imageId) return null;
  return { cause: 'image-moved', detail: `${shortId(container.imageId)} → ${shortId(image.id)}` };
}

const shortId = (id: string): string => id.replace(/^sha256:/, '').slice(0, 12);
