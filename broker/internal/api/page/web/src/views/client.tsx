import { count } from "../format";
import { link } from "../route";
import type { ChannelDetails } from "../types";

/** ConnectionLink links to a connection, and shows its client-provided name. */
export const ConnectionLink = ({ of }: { of: ChannelDetails }) => (
  <a href={link(["connections", of.connection_name])}>{of.user_provided_name || of.connection_name}</a>
);

export const ChannelLink = ({ of }: { of: { name: string; number: number } }) => (
  <a href={link(["channels", of.name])}>channel {of.number}</a>
);

export const prefetch = (of: { prefetch_count: number }): string =>
  of.prefetch_count ? count(of.prefetch_count) : "no limit";
