// Reads the name of the program from an image reference.
import { basename } from 'node:path';

/** Drops the registry, the owner, the tag and the digest. */
export const getImageName = (image: string): string => basename(image.replace(/@.*/, '')).replace(/:.*/, '');
