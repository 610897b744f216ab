/** Calls back after all steps that have begun so far have ended. Steps can end in any order. */
export class Progress {
  private last = 0;
  /** Every step up to this number has ended. */
  private endedThrough = 0;
  private readonly open = new Set<number>();
  /** Callbacks by the number of the step that they follow. */
  private readonly waiting = new Map<number, (() => void)[]>();

  get isIdle(): boolean {
    return !this.open.size;
  }

  /** Returns the number of the new step. */
  begin(): number {
    this.open.add(++this.last);
    return this.last;
  }

  end(step: number): void {
    this.open.delete(step);
    while (this.endedThrough < this.last && !this.open.has(this.endedThrough + 1)) {
      const callbacks = this.waiting.get(++this.endedThrough) ?? [];
      this.waiting.delete(this.endedThrough);
      for (const callback of callbacks) callback();
    }
  }

  /** Calls back at once if no step is open. */
  after(callback: () => void): void {
    if (this.endedThrough === this.last) callback();
    else if (!this.waiting.get(this.last)?.push(callback)) this.waiting.set(this.last, [callback]);
  }
}
