/** A map that keeps each entry for at least `ms` and at most twice as long. It needs no timer. */
export class ExpiringMap<V> {
  private young = new Map<string, V>();
  private old = new Map<string, V>();
  private period = 0;

  constructor(private readonly ms: number) {}

  set(key: string, value: V): void {
    this.expire();
    this.young.set(key, value);
  }

  get(key: string): V | undefined {
    this.expire();
    return this.young.get(key) ?? this.old.get(key);
  }

  keys(): string[] {
    this.expire();
    return [...this.young.keys(), ...this.old.keys()];
  }

  private expire(): void {
    const period = Math.floor(performance.now() / this.ms);
    if (period === this.period) return;
    this.old = period === this.period + 1 ? this.young : new Map<string, V>();
    [this.young, this.period] = [new Map<string, V>(), period];
  }
}
