import { useEffect, useState } from "react";

let show: ((error: Error) => void) | undefined;

export const showError = (error: Error) => show?.(error);

/** Shows the latest error for some seconds. */
export function Toast() {
  const [error, setError] = useState<Error>();
  useEffect(() => {
    show = setError;
    const timer = setTimeout(() => setError(undefined), 6000);
    return () => clearTimeout(timer);
  }, [error]);
  return error && <p className="toast" role="alert">Error: {error.message}</p>;
}
