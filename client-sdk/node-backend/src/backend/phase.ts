/** How far a server is between its start and its stop. */
export class Phase {
  /** Whether the application has listened, or has called `start()`. */
  hasStarted = false;
  isClosing = false;
  /** Whether the close in progress only pauses the server. */
  isPausing = false;
  /** Whether the sockets that remain go to another process. */
  hasStopped = false;

  /** With `adopts`, sockets change their process without a reconnect. */
  constructor(readonly adopts: boolean) {}

  /** Whether calls are returned unread, so that another process gets them. */
  get isHandingOver(): boolean {
    return !this.hasStarted || (this.isClosing && (this.hasStopped || this.adopts));
  }

  /** Returns to the time before the start. */
  reset(): void {
    this.hasStarted = this.isClosing = this.isPausing = this.hasStopped = false;
  }
}
