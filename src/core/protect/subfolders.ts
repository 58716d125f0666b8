// Guesses which subfolders of a media or download folder can be left out of a backup. In doubt, a subfolder is kept.
//
// A wrong guess that keeps a folder costs disk space, and one that leaves it out costs the data. So where a folder
// holds both media libraries and personal photos, the settings list what to leave out, and a subfolder that appears
// later is backed up.
import { type DataKind, findNamedKind, holdsMedia, holdsOwnFiles } from './classify.ts';

/** Leaving out less than this saves too little to risk a wrong guess. */
const LARGE_BYTES = 1024 ** 3;

/** The whole name must match, because the folders of a library are named after titles such as `Family Guy`. */
const PERSONAL_NAME =
  /^(?:(?:my|our|family|personal|private|holiday|phone)[-_. ]?)?(?:uploads?|attachments|documents|photos?|fotos?|pictures|scans|camera(?:[-_. ]?(?:roll|uploads))?|home[-_. ]?(?:videos?|movies))$|^(?:family|personal|private)(?:[-_. ]?(?:videos?|movies))?$/i;

export const isPersonalName = (name: string): boolean => PERSONAL_NAME.test(name);

/** A size that could not be measured in time counts as large. */
export const isLarge = (sizeBytes: number | null): boolean => sizeBytes === null || sizeBytes >= LARGE_BYTES;

/**
 * Returns what a subfolder of a general folder such as `media` holds. `folders` means that it is such a general folder
 * itself. `files` are the paths of some of its files.
 */
export function classifySubfolder(name: string, files: readonly string[]): DataKind | 'folders' {
  const named = findNamedKind(name);
  if (named === 'folders' || named === 'uploads' || named === 'documents' || named === 'database') return named;
  if (named === 'data' || (named !== 'cache' && holdsOwnFiles(files))) return 'data';
  return named ?? (holdsMedia(files) ? 'media' : 'data');
}
