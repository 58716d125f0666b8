// Recognises by its path a file that a user has given to an application.

/** The first group is the folder. The last three names are those of Laravel, Rails and Paperclip. */
const IN_UPLOAD_FOLDER =
  /^(.*?\/(?:(?:\w+[_-])?uploads?|uploaded[_-]?files|attachments|avatars|media|storage\/app|rails\/storage|public\/system))\//i;
/** A build or an install fills these folders, and some of what they contain has such a name too. */
const GENERATED_FOLDER =
  /\/(?:(?:static\w*|assets)(?!\/uploads?\/$)|dist|build|vendor|(?:site|dist)-packages|\.next|\.nuxt|\.git)\//;
/** Applications put these into a new folder themselves. */
const PLACEHOLDER =
  /\/(?:\.[^/]*|index\.(?:html?|php)|web\.config|readme[^/]*|[^/]*\.(?:log|lock|pid|py[co]?|php|js|css|map))$/i;

/** Returns null if the file is no upload. */
export function findUploadFolder(path: string): string | null {
  const folder = IN_UPLOAD_FOLDER.exec(path)?.[1];
  return folder && !GENERATED_FOLDER.test(`${folder}/`) && !PLACEHOLDER.test(path) ? folder : null;
}
