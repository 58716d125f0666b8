// Guesses what a volume or folder (a "place") holds, from its names, the services that mount it and some of its files.
// When in doubt, it answers `data`, which is backed up.
import { basename } from 'node:path';
import { listProductNames } from '../databases/products.ts';
import { getImageName } from '../images/image-name.ts';
import { isHostResource } from '../storage/location.ts';
import { belongsToHost } from './system-folders.ts';

/** The kinds of data that a backup can leave out, each with its description for the user. */
export const DISPENSABLE = {
  media: 'a media library',
  downloads: 'downloads',
  cache: 'a cache',
  share: 'a network share',
  system: 'a part of the host',
  others: 'the folders of other stacks',
} as const;

export type DataKind = 'database' | 'uploads' | 'documents' | 'data' | keyof typeof DISPENSABLE;

export const isDispensable = (kind: DataKind): kind is keyof typeof DISPENSABLE => kind in DISPENSABLE;

export const isPersonal = (kind: DataKind): boolean => ['database', 'uploads', 'documents'].includes(kind);

export interface PlaceUse {
  readonly service: string;
  readonly image: string;
  readonly target: string;
  readonly isWritable: boolean;
}

export interface PlaceSigns {
  /** A volume's key, or a path as the Compose file has it. It is empty for an anonymous volume. */
  readonly name: string;
  readonly uses: readonly PlaceUse[];
  readonly isFile?: boolean;
  readonly isShare?: boolean;
  /** How many other stacks keep their data in folders below it. */
  readonly stacksInside?: number;
  /** The relative paths of some of its files. */
  readonly files?: readonly string[];
}

/** Matches whole words, so that `tv` finds `tv_4k` and `tv2`, but not `tvheadend`. */
const anyWord = (words: string): RegExp => new RegExp(`(?<![a-z])(?:${words.split(/\s+/).join('|')})(?![a-z])`, 'i');

/** Matches a name that ends in one of the words: `plex-media` holds media, but `media-server` need not. */
const lastWord = (words: string): RegExp =>
  new RegExp(`${anyWord(words).source}(?:[-_ ]?(?:4k|uhd|\\d+|dir|folder|nfs|share))?$`, 'i');

const DATABASE_SERVERS = anyWord(listProductNames('storage').join(' '));
/** Programs that play, sort or download files that came from elsewhere. */
const MEDIA_PROGRAMS =
  anyWord(`plex\\w* pms jellyfin emby\\w* kodi minidlna dlna navidrome [a-z]*sonic gonic ampache mopidy mpd
  audiobookshelf kavita komga (?:son|rad|lid|read|baz|prowl|whisp|td|cleanup|kapow)arr unpackerr mylar lazylibrarian medusa
  sickchill beets unmanic handbrake filebot fileflows tinymediamanager ersatztv tunarr tvheadend stash frigate
  \\w*torrent\\w* qbit\\w* transmission deluge\\w* flood sabnzbd\\w* nzb\\w+ jackett cross-seed jdownloader pyload aria2 slskd
  deemix metube pinchflat tubearchivist tubesync ytdl youtube-?dl yt-dlp podgrab`);
/** Programs whose media their own users have made or uploaded. */
const UPLOAD_PROGRAMS =
  anyWord(`immich photoprism librephotos photoview lychee piwigo nextcloud owncloud seafile paperless
  peertube mediacms castopod funkwhale mastodon pixelfed synapse wordpress`);
/** Programs that browse, copy or manage the folders of other programs. */
const FILE_PROGRAMS =
  anyWord(`filebrowser filestash samba duplicati duplicacy restic\\w* backrest kopia borg\\w* rclone backup
  dockge arcane komodo code-server`);

const DATABASE = anyWord('db databases? pgdata postgres(?:ql)? mysql mariadb mongo(?:db)? sqlite');
const UPLOADS = anyWord(
  'uploads? attachments? avatars? photos? fotos? pictures? originals camera family personal home.?(?:videos?|movies)',
);
const DOCUMENTS = anyWord('documents? dokumente docs scans? consume invoices? notes');
/**
 * A mount below a folder with such a name, as in `/uploads/movies`, holds personal data even if it looks like a
 * library.
 */
const PERSONAL_FOLDER = /^(?:uploads?|attachments|documents|photos|pictures)$/i;
const SETTINGS = anyWord('config\\w* conf settings appdata metadata state backups? playlists?');
const CACHE = lastWord('caches? transcodes? transcoding');
const TEMPORARY = /^(?:\/var)?\/te?mp$/;
const DOWNLOADS = lastWord('downloads? downloaded torrents? usenet (?:in)?completed? blackhole');
const MEDIA = lastWord('movies? films? tv (?:tv)?shows (?:tv)?series television anime music audiobooks? podcasts?');
/** Web frameworks use these names for uploads. */
const MAYBE_MEDIA = lastWord(
  'medias? multimedia library libraries videos? audio e?books comics manga recordings youtube',
);
/** Where a program keeps its own files, as opposed to a folder that it is shown. */
const PROGRAM_FOLDER = /^\/(?:app|code|etc|home|opt|root|usr|var|bitnami)(?:\/|$)/;

const DATABASE_FILE =
  /(?:^|\/)(?:PG_VERSION|pg_filenode\.map|ibdata1|WiredTiger)$|\.ibd$|^(?!Thumbs\.db)[^/]*\.(?:db|sqlite3?)$/;
/** The globs with which a search finds a `DATABASE_FILE`. */
export const DATABASE_FILE_NAMES: readonly string[] = [
  'PG_VERSION',
  'ibdata1',
  'WiredTiger',
  '*.db',
  '*.sqlite',
  '*.sqlite3',
];
const MEDIA_FILE = /\.(?:mkv|avi|flac|m4b|srt|nfo)$/i;

/**
 * Photos and documents. They count only in a folder with nothing to play, since films and albums come with pictures
 * too.
 */
const OWN_FILE = /\.(?:jpe?g|heic|png|tiff?|dng|cr[23]|nef|arw|pdf|docx?|xlsx?|od[ts])$/i;
const PLAYABLE_FILE = /\.(?:mp[34g]|m4[av]|ogg|opus|wav|webm|wmv|ts|iso|epub|cb[rz])$/i;
const CAMERA_FILE = /\.(?:mov|webp|avif|gif|xmp)$/i;
const ARTWORK = /(?:^|[/-])(?:poster|fanart|folder|cover|banner|backdrop|landscape|logo|thumb)\d*\.(?:jpe?g|png)$/i;

/** Whether most of these files are of the types that only libraries have. A phone or camera writes none of them. */
export function holdsMedia(files: readonly string[]): boolean {
  const contents = files.filter((file) => !ARTWORK.test(file));
  return contents.filter((file) => MEDIA_FILE.test(file)).length * 2 > contents.length;
}

/** Whether there is a database among these files, or photos and documents but nothing to play. */
export const holdsOwnFiles = (files: readonly string[]): boolean =>
  files.some((file) => DATABASE_FILE.test(file)) ||
  (files.some((file) => OWN_FILE.test(file) && !ARTWORK.test(file)) &&
    !files.some((file) => MEDIA_FILE.test(file) || PLAYABLE_FILE.test(file)));

/** Whether nearly all of these files are photos, videos or documents, and so no program or settings. */
export const holdsOnlyUploads = (files: readonly string[]): boolean =>
  files.filter((file) => [OWN_FILE, PLAYABLE_FILE, MEDIA_FILE, CAMERA_FILE].some((type) => type.test(file))).length >
  files.length * 0.9;

/**
 * What a folder's name alone suggests. The result is `folders` for a general name such as `media`, which may hold
 * anything.
 */
export function findNamedKind(name: string): DataKind | 'folders' | null {
  const kinds = [
    [DATABASE, 'database'],
    [UPLOADS, 'uploads'],
    [DOCUMENTS, 'documents'],
    [SETTINGS, 'data'],
    [CACHE, 'cache'],
    [DOWNLOADS, 'downloads'],
    [MEDIA, 'media'],
    [MAYBE_MEDIA, 'folders'],
  ] as const;
  return kinds.find(([words]) => words.test(name))?.[1] ?? null;
}

/** Whether only programs that browse or copy the files of others use the place. */
export const isOnlyManaged = ({ uses }: PlaceSigns): boolean => uses.every((use) => runs(FILE_PROGRAMS, use));

const runs = (programs: RegExp, { image, service }: PlaceUse): boolean =>
  programs.test(`${getImageName(image)} ${service}`);

export function classifyPlace(place: PlaceSigns): DataKind {
  const { name, uses, stacksInside = 0, files = [] } = place;
  if (isHostResource(name)) return 'system';
  // Only the last name of a path counts: `/media/disk1/gitea` and `/mnt/cache/appdata` say nothing about their content.
  const isNamed = (words: RegExp): boolean =>
    [name, ...uses.map(({ target }) => target)].some((path) => words.test(basename(path)));
  const writers = uses.filter(({ isWritable }) => isWritable);
  const owners = writers.length > 0 ? writers : uses;
  if (writers.some(isServerStorage) || isNamed(DATABASE)) return 'database';
  if (isNamed(UPLOADS)) return 'uploads';
  if (isNamed(DOCUMENTS)) return 'documents';
  if (belongsToHost(name)) return writers.length > 0 && /\/(?:app)?data(?:\/|$)/.test(name) ? 'data' : 'system';
  if (place.isFile) return 'data';
  if (stacksInside > 1 && writers.every((use) => runs(FILE_PROGRAMS, use))) return 'others';
  if (files.some((file) => DATABASE_FILE.test(file))) return 'database';
  if (isNamed(SETTINGS) || owners.length === 0) return 'data';
  if (basename(name) !== 'data' && owners.every((use) => isCache(name, use))) return 'cache';
  if (owners.some((use) => runs(UPLOAD_PROGRAMS, use))) return isNamed(MAYBE_MEDIA) ? 'uploads' : 'data';
  if (writers.some(({ target }) => target.split('/').some((folder) => PERSONAL_FOLDER.test(folder)))) return 'data';
  const guesses = owners.map((use) => findLibraryKind(place, use));
  const library = guesses.find((kind) => kind !== null);
  // Another writer may keep its own files there, unless the folder's name confirms the guess.
  const agrees = (use: PlaceUse): boolean =>
    runs(FILE_PROGRAMS, use) || (isLibraryName(basename(name)) && !PROGRAM_FOLDER.test(use.target));
  if (library && writers.every((use, index) => guesses[index] !== null || agrees(use))) return library;
  if (place.isShare && !writers.some((use) => isOwnFolder(name, use))) return 'share';
  return 'data';
}

const isLibraryName = (name: string): boolean => [DOWNLOADS, MEDIA, MAYBE_MEDIA].some((words) => words.test(name));

export const isServerStorage = (use: PlaceUse): boolean =>
  /^\/var\/lib\/(?:postgresql|mysql)(?:\/|$)/.test(use.target) ||
  (runs(DATABASE_SERVERS, use) && /data$|^\/(?:var\/lib|bitnami)\/|^\/config$/.test(use.target));

/**
 * Whether the path in the container marks the mount as a cache. `/var/cache` or `/tmp` alone is not enough, because
 * some programs keep their only copy there, or receive uploads there.
 */
const isCache = (name: string, { target }: PlaceUse): boolean =>
  CACHE.test(basename(target)) ||
  (TEMPORARY.test(target) && /(?:cache|te?mp)$/.test(name)) ||
  /\/\.cache\//.test(target) ||
  (CACHE.test(basename(name)) && /\/(?:cache|te?mp)\/(?!bind|ntfy)/.test(target));

function findLibraryKind({ name, files = [] }: PlaceSigns, use: PlaceUse): 'media' | 'downloads' | null {
  const [source, target] = [basename(name), basename(use.target)];
  if (runs(MEDIA_PROGRAMS, use)) {
    // `/srv/music:/data` may be the database of a music server, whose library is another mount.
    const isState = PROGRAM_FOLDER.test(use.target) || (use.target === '/data' && /navidrome|gonic/.test(use.image));
    const names = isState ? [target] : [target, source, ...use.target.split('/')];
    const word = names.find(isLibraryName);
    if (word !== undefined) return DOWNLOADS.test(word) ? 'downloads' : 'media';
    // The programs that keep their state in `/config` share one `/data`, so that they can link downloads into libraries.
    const hasConfig = /(?:son|rad|lid|read|baz)arr|plex|jellyfin|emby|qbittorrent|sabnzbd|nzbget/.test(
      getImageName(use.image),
    );
    if (hasConfig && /^\/(?:data|mnt|storage)(?:\/|$)/.test(use.target) && !namesProgram(name, use)) return 'media';
  }
  if (PROGRAM_FOLDER.test(use.target)) return null;
  const names = use.isWritable && target === 'data' && !runs(FILE_PROGRAMS, use) ? [] : [target, source];
  if (names.some((part) => DOWNLOADS.test(part))) return 'downloads';
  if (names.some((part) => MEDIA.test(part))) return 'media';
  const isViewer = !use.isWritable || runs(FILE_PROGRAMS, use);
  if (isViewer && /^(?:multi)?media$/i.test(source) && !namesProgram(name, use)) return 'media';
  return holdsMedia(files) && (runs(MEDIA_PROGRAMS, use) || names.some((part) => MAYBE_MEDIA.test(part)))
    ? 'media'
    : null;
}

const namesProgram = (name: string, { image, service }: PlaceUse): boolean =>
  [getImageName(image), service].some((word) => word.length > 3 && name.toLowerCase().includes(word));

/** Whether a folder on a network share holds the service's own state, as it does on many hosts and most Swarms. */
const isOwnFolder = (name: string, use: PlaceUse): boolean =>
  namesProgram(name, use) ||
  SETTINGS.test(name) ||
  PROGRAM_FOLDER.test(use.target) ||
  !(runs(FILE_PROGRAMS, use) || runs(MEDIA_PROGRAMS, use) || SHARE.test(`${basename(name)} ${use.target}`));

const SHARE = anyWord('nas nfs smb cifs shared? shares mnt remote external archive');
