// Recognises by its path a file that a user has given to an application.

/** The first group is the folder. The last three names are those of Laravel, Rails and Paperclip. */
const IN_UPLOAD_FOLDER =
  /^(.*?\/(?:(?:\w+[_-])?uploads?|uploaded[_-]?files|attachments|avatars|media|storage\/app|rails\/storage|public\/system))\//i;
/** Installed code has folders of any name. */
const PACKAGE_FOLDER = /\/(?:vendor|(?:site|dist)-packages|pkg\/mod|\.next|\.nuxt|\.git)\//;
/** What a build makes has folders such as `media` too, but only an application calls one `uploads`. */
const BUILD_FOLDER = /\/(?:static\w*|assets|dist|build)\/(?!(?:.*\/)?uploads?$)/;
const TEMPORARY = /\/(?:te?mp[_-]\w+|captcha)\/|\.(?:part|tmp|m3u8|m4s)$/i;
/** Applications put these into a new folder themselves. */
const PLACEHOLDER = /\/(?:\.[^/]*|index\.(?:html?|php)|web\.config|readme(?:\.\w+)?)$/i;
const OF_PROCESS = /\.(?:log|lock|pid|py[co])$/i;
const CODE = /\.(?:py|php|[jt]sx?|go|css|map)$/i;
/** Here a file that looks like code is one that a user has sent, such as a `.ts` video. */
const ONLY_UPLOADS = /^(?!.*\/src\/).*(?:uploads|attachments)$/i;

/** Returns null if the file is no upload. */
export function findUploadFolder(path: string): string | null {
  const folder = IN_UPLOAD_FOLDER.exec(path)?.[1];
  if (!folder || PACKAGE_FOLDER.test(folder) || BUILD_FOLDER.test(folder)) return null;
  if (CODE.test(path) && !ONLY_UPLOADS.test(folder)) return null;
  return [TEMPORARY, PLACEHOLDER, OF_PROCESS].some((pattern) => pattern.test(path)) ? null : folder;
}
