import type { FromBackend } from "../protocol/roomcast/v1/FromBackend.js";
import type { Packet } from "../protocol/roomcast/v1/Packet.js";
import { batches } from "./batches.js";
import type { Link } from "./link.js";

/** The approximate size of a packet without its data. */
const PACKET_BYTES = 100;
/** How often channels are checked for packets that no node has confirmed. */
const RESEND_CHECK_MS = 500;

/** A channel, which repeats its packets until a node confirms them. */
interface Sender { checkProgress: () => void }

/** The packets of all channels on their way to the nodes. */
export class Outgoing {
  /** The channels with unconfirmed packets. */
  readonly busy = new Set<Sender>();
  private readonly byRoute = new Map<number, Packet[]>();
  private timer: NodeJS.Timeout | undefined;

  constructor(private readonly link: () => Link) {}

  send(route: number, packet: Packet): void {
    if (!this.byRoute.get(route)?.push(packet)) this.byRoute.set(route, [packet]);
    this.link().schedule();
  }

  watch(channel: Sender): void {
    this.busy.add(channel);
    this.timer ??= setInterval(() => {
      if (!this.link().isCongested) for (const busy of this.busy) busy.checkProgress();
      if (this.busy.size) return;
      clearInterval(this.timer);
      this.timer = undefined;
    }, RESEND_CHECK_MS).unref();
  }

  /** Takes the messages for the next write. */
  collect(): FromBackend[] {
    const messages: FromBackend[] = [];
    for (const [route, all] of this.byRoute) {
      for (const packets of batches(all, ({ data }) => PACKET_BYTES + (data?.length ?? 0))) messages.push({ packets: { route, packets } });
    }
    this.byRoute.clear();
    return messages;
  }
}
