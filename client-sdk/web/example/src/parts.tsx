// Small components that several panels use.

export function Avatar({ name }: { name: string }) {
  const hue = [...name].reduce((sum, letter) => (sum * 31 + letter.charCodeAt(0)) % 360, 0);
  const initials = name.split(" ").map((word) => word[0]);
  return <span className="avatar" style={{ background: `oklch(0.55 0.13 ${hue})` }} aria-hidden>{initials}</span>;
}

const TIME = new Intl.DateTimeFormat(undefined, { timeStyle: "short" });
const DATE_AND_TIME = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "short" });

export function Time({ at }: { at: number }) {
  const date = new Date(at);
  const isToday = date.toDateString() === new Date().toDateString();
  return <time dateTime={date.toISOString()}>{(isToday ? TIME : DATE_AND_TIME).format(date)}</time>;
}

export function Problems({ gap, error }: { gap?: object; error?: Error }) {
  return (
    <>
      {gap && <p className="problem gap" role="alert">You may have missed expired entries.</p>}
      {error && <p className="problem" role="alert">Cannot load: {error.message}</p>}
    </>
  );
}
