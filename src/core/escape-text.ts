// Escapes control and invisible characters, so that untrusted text cannot forge log lines or reorder nearby text.

const INVISIBLE_CHARACTERS = /[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]/gu;
/** Matches an emoji with its joiners and variation selectors, which are harmless there, or any other character. */
const EMOJI_OR_CHARACTER = /\p{Extended_Pictographic}(?:\ufe0f|\u200d(?=\p{Extended_Pictographic}))+|[\s\S]/gu;

const escapeCodePoint = (match: string): string => `\\u{${match.codePointAt(0)?.toString(16)}}`;

/** Escapes all invisible characters, including line breaks and tabs, without truncating the text. */
export const escapeInvisible = (text: string): string =>
  text.replace(EMOJI_OR_CHARACTER, (match) =>
    /^\p{Extended_Pictographic}/u.test(match) ? match : match.replace(INVISIBLE_CHARACTERS, escapeCodePoint),
  );

export function toSafeLine(text: string, maxLength = 500): string {
  const shown = text.length > maxLength ? `${text.slice(0, maxLength)}…` : text;
  return shown.replace(INVISIBLE_CHARACTERS, escapeCodePoint);
}

/** Makes untrusted text safe for one line: line breaks and tabs become spaces, invisible characters are escaped. */
export const oneLine = (text: string): string => escapeInvisible(text.replace(/[\t-\r\u0085]+/g, ' ')).trimEnd();
