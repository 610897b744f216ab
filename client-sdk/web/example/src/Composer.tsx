import { type SyntheticEvent, useState } from "react";
import { useSession } from "./session.tsx";

export function Composer({ room }: { room: string }) {
  const { client } = useSession();
  const [draft, setDraft] = useState("");
  const [outbox, setOutbox] = useState<{ text: string; error?: Error }[]>([]);

  function type(text: string) {
    setDraft(text);
    client.signal(room, "typing");
  }

  function send(event: SyntheticEvent) {
    event.preventDefault();
    const item = { text: draft.trim() };
    setDraft("");
    setOutbox((items) => [...items, item]);
    client.publish(room, "message", item.text).then(
      () => remove(item),
      (error: Error) => setOutbox((items) => items.map((other) => (other === item ? { ...item, error } : other))),
    );
  }

  function remove(item: object) {
    setOutbox((items) => items.filter((other) => other !== item));
  }

  return (
    <>
      {outbox.map((item, index) => (
        <p key={index} className={item.error ? "problem" : "pending"}>
          {item.error ? `Not confirmed (${item.error.message})` : "Sending"}: {item.text}{" "}
          {item.error && <button onClick={() => remove(item)}>Dismiss</button>}
        </p>
      ))}
      <form className="row" onSubmit={send}>
        <input aria-label="Message" placeholder="Write a message" maxLength={1000} value={draft} onChange={({ target }) => type(target.value)} />
        <button className="primary" disabled={!draft.trim()}>Send</button>
      </form>
    </>
  );
}
