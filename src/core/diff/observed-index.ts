// Indexes the observed state by project, name and image tag, so that diffing many stacks needs no linear searches.
import type { Observed, ObservedContainer, ObservedImage, ObservedNetwork, ObservedVolume } from '../state/observed.ts';

export interface ObservedIndex {
  readonly observed: Observed;
  readonly containers: ReadonlyMap<string, readonly ObservedContainer[]>;
  readonly networks: ReadonlyMap<string, readonly ObservedNetwork[]>;
  readonly networksByName: ReadonlyMap<string, readonly ObservedNetwork[]>;
  readonly volumes: ReadonlyMap<string, ObservedVolume>;
  readonly images: ReadonlyMap<string, ObservedImage>;
}

/**
 * The engine treats `busybox` and `docker.io/library/busybox:latest` as one image, and ignores a tag next to a digest.
 */
export function normalizeImageTag(image: string): string {
  const name = image.replace(/^(?:index\.)?docker\.io\//, '').replace(/^library\//, '');
  if (name.includes('@')) return name.replace(/:[^:/@]+@/, '@');
  return /:[^/]*$/.test(name) ? name : `${name}:latest`;
}

/** A task may have any of Compose's labels, from its service or from its image. */
const isSwarmTask = ({ labels }: ObservedContainer): boolean => 'com.docker.swarm.task.id' in labels;

/**
 * Compose ignores a container without its config hash label, so the container belongs to no project. Apps give the
 * project label to containers that they start, and `docker run` inherits it from an image that Compose built.
 */
const disownIfExternal = (container: ObservedContainer): ObservedContainer =>
  container.project !== '' && ((container.configHash === '' && !container.oneOff) || isSwarmTask(container))
    ? { ...container, project: '', service: '' }
    : container;

export function indexObserved(reported: Observed): ObservedIndex {
  const observed = { ...reported, containers: reported.containers.map(disownIfExternal) };
  const images = new Map<string, ObservedImage>();
  for (const image of observed.images) {
    images.set(image.id, image);
    for (const tag of image.tags) images.set(normalizeImageTag(tag), image);
    for (const digest of image.digests) images.set(normalizeImageTag(digest), image);
  }
  return {
    observed,
    containers: Map.groupBy(observed.containers, (container) => container.project),
    networks: Map.groupBy(observed.networks, (network) => network.project),
    networksByName: Map.groupBy(observed.networks, (network) => network.name),
    volumes: new Map(observed.volumes.map((volume) => [volume.name, volume])),
    images,
  };
}

/** Of the containers with a project's label, selects those that belong to the project. */
export const selectOwnContainers = (reported: readonly ObservedContainer[], project: string): ObservedContainer[] =>
  reported.map(disownIfExternal).filter((container) => container.project === project);

/** Replaces the containers of one project, and shares everything else with `index`. */
export function replaceProject(
  index: ObservedIndex,
  project: string,
  reported: readonly ObservedContainer[],
): ObservedIndex {
  const own = selectOwnContainers(reported, project);
  const others = index.observed.containers.filter((container) => container.project !== project);
  return {
    ...index,
    observed: { ...index.observed, containers: others.concat(own) },
    containers: new Map(index.containers).set(project, own),
  };
}

/** Finds a local image by tag, digest or ID. */
export function findObservedImage(index: ObservedIndex, reference: string): ObservedImage | undefined {
  return (
    index.images.get(normalizeImageTag(reference)) ??
    index.images.get(reference) ??
    index.images.get(`sha256:${reference}`)
  );
}
