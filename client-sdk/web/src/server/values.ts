// Reads values in the forms in which applications have them.

import { checkText } from "../errors.js";
import type { Id } from "./types.js";

/** Returns the text of a variable, or of a file that was read without an encoding. */
export const toText = <Other>(value: Other | Uint8Array): Other | string => (ArrayBuffer.isView(value) ? new TextDecoder().decode(value) : value);

/** A database's IDs are often integers. A number beyond the safe range may already be another ID. */
export function readId(name: string, id: Id): string {
  const text = (typeof id === "bigint" || Number.isSafeInteger(id) ? String(id) : id) as string;
  checkText(name, text);
  return text;
}
