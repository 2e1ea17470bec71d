import { link } from "../route";
import type { ChannelDetails } from "../types";

/** ConnectionLink links to a connection, and shows its client-provided name. */
export const ConnectionLink = ({ of }: { of: ChannelDetails }) => (
  <a href={link(["connections", of.connection_name])}>{of.user_provided_name || of.connection_name}</a>
);
