/** Knows which rooms the client has joined by itself. It must not leave the others, because the server has assigned them. */
export class Ownership {
  /** `true`, or a ticket for the latest join whose result is unknown. */
  readonly #rooms = new Map<string, true | object>();

  /** Notes a join that is about to be sent. Returns the function for its rejection. */
  request(room: string): () => void {
    const ticket = {};
    if (!this.isCertain(room)) this.#rooms.set(room, ticket);
    return () => void (this.#rooms.get(room) === ticket && this.release(room));
  }

  take(room: string): void {
    this.#rooms.set(room, true);
  }

  release(room: string): void {
    this.#rooms.delete(room);
  }

  isPossible(room: string): boolean {
    return this.#rooms.has(room);
  }

  isCertain(room: string): boolean {
    return this.#rooms.get(room) === true;
  }
}
