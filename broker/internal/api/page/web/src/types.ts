// The API's response types, with only the fields that the page reads.

export interface Sample {
  sample: number;
  timestamp: number;
}

export interface Details {
  /** rate is absent while a queue changes its leader. */
  rate?: number;
  samples?: Sample[];
}

export interface Page<T> {
  items: T[];
  page: number;
  page_count: number;
  page_size: number;
  filtered_count: number;
  total_count: number;
}

export interface MessageStats {
  publish?: number;
  publish_details?: Details;
  deliver_get_details?: Details;
  ack_details?: Details;
  redeliver_details?: Details;
}

export type Attention =
  | "unavailable"
  | "discarding"
  | "damaged"
  | "reader_behind"
  | "broken_dead_letter_exchange"
  | "not_mirrored"
  | "paused"
  | "waits_for_room"
  | "near_limit"
  | "unroutable"
  | "stuck_consumers"
  | "redelivery_loop"
  | "growing"
  | "no_consumers"
  | "old_messages"
  | "other_cluster"
  | "sick"
  | "stalled"
  | "mqtt_limit"
  | "standby_lags"
  | "wrong_clock"
  | "level_held"
  | "zone_risk";

/** Case is a queue, a consumer, an exchange or a zone that needs attention. */
export interface MqttLimit {
  name: string;
  used_bytes: number;
  limit_bytes: number;
}

export interface Case {
  vhost: string;
  queue?: string;
  exchange?: string;
  routing_key?: string;
  channel_details?: ChannelDetails;
  consumer_tag?: string;
  messages?: number;
  returns?: number;
  cause?: string;
  dead_letters?: boolean;
  mqtt_limit?: MqttLimit;
  file?: string;
  at_least?: boolean;
  reader?: string;
  missed?: number;
  age?: number;
  zone?: string;
  groups?: number[];
  broker?: string;
  clock_ahead?: number;
}

export interface Finding {
  reason: Attention;
  advice: string;
  count: number;
  cases: Case[];
}

type Rates<T> = Record<"publish_rate" | "deliver_get_rate" | "ack_rate" | "redeliver_rate" | "unroutable_rate", T>;

export interface History extends Rates<number[]> {
  timestamps: number[];
  messages_ready: number[];
  messages_unacknowledged: number[];
  messages_delayed: number[];
  current?: Rates<number>;
  uncounted_brokers?: string[];
}

export type Table = Record<string, unknown>;

export interface Queue {
  name: string;
  vhost: string;
  type: string;
  state: string;
  node: string;
  durable: boolean;
  exclusive: boolean;
  auto_delete: boolean;
  messages: number;
  messages_details: Details;
  messages_ready: number;
  messages_ready_details: Details;
  messages_unacknowledged: number;
  messages_unacknowledged_details: Details;
  messages_delayed: number;
  messages_delayed_details: Details;
  next_delayed_at?: number;
  first_offset?: number; // only a stream has these three
  next_offset?: number;
  segments?: number;
  messages_retried: number;
  messages_removed?: Record<string, number>;
  damaged_at_least?: boolean;
  dead_letters_delivered: number;
  messages_discarded?: Record<string, number>;
  consumer_timeouts: number;
  message_bytes: number;
  message_stats: MessageStats;
  consumers: number;
  oldest_message_age: number;
  attention?: Attention[];
  attention_details?: Finding[];
  arguments: Table;
  policy: string | null;
  operator_policy: string | null;
  effective_policy_definition: Table;
  overflow_by_policy?: boolean;
  overrides?: Table;
  settings_in_force?: Record<string, { value: unknown; from: string }>; // not in lists
  paused?: boolean;
  in_memory?: boolean;
  leader?: string;
  members?: string[];
  group: number;
  ack_quorum?: string;
  ack_quorum_note?: string;
  ack_quorum_shortage?: string;
  consumer_details: Consumer[];
  unacknowledged_details: Holder[];
  owner_pid_details?: { name: string };
}

export interface ChannelDetails {
  name: string;
  user_provided_name?: string;
  number: number;
  connection_name: string;
  node: string;
  peer_host: string;
  peer_port: number;
  user: string;
}

export interface Consumer {
  consumer_tag: string;
  ack_required: boolean;
  activity_status: string;
  exclusive: boolean;
  prefetch_count: number;
  arguments: Table;
  channel_details: ChannelDetails;
  queue: { name: string; vhost: string };
}

export interface Holder {
  channel_details: ChannelDetails;
  messages: number;
  age: number;
}

export interface Connection {
  name: string;
  user_provided_name?: string;
  user: string;
  vhost: string;
  node: string;
  state: string;
  protocol: string;
  container_id?: string;
  auth_mechanism: string;
  ssl: boolean;
  ssl_protocol: string | null;
  ssl_cipher: string | null;
  peer_cert_subject: string | null;
  channels: number;
  connected_at: number;
  timeout: number;
  frame_max: number;
  peer_host: string;
  peer_port: number;
  recv_oct: number;
  send_oct: number;
  recv_oct_details: { rate: number };
  send_oct_details: { rate: number };
  client_properties: Table;
}

export interface Channel {
  name: string;
  number: number;
  user: string;
  vhost: string;
  node: string;
  state: string;
  confirm: boolean;
  transactional: boolean;
  prefetch_count: number;
  global_prefetch_count: number;
  consumer_count: number;
  messages_uncommitted: number;
  acks_uncommitted: number;
  messages_unacknowledged: number;
  messages_unconfirmed: number;
  message_stats: MessageStats;
  connection_details: { name: string; peer_host: string; peer_port: number; user_provided_name?: string };
  consumer_details?: Consumer[];
}

export interface Exchange {
  name: string;
  vhost: string;
  type: string;
  durable: boolean;
  auto_delete: boolean;
  internal: boolean;
  arguments: Table;
  policy: string | null;
  alternate_exchange?: string;
  message_stats?: { publish_in_details?: Details; publish_out_details?: Details };
}

export interface Binding {
  source: string;
  vhost: string;
  destination: string;
  destination_type: "queue" | "exchange";
  routing_key: string;
  arguments: Table;
  properties_key: string;
}

export interface Message {
  id: string;
  state: "ready" | "unacknowledged" | "delayed";
  due_at?: number;
  offset?: number; // only a stream's message has these two
  stored_at?: number;
  redelivered: boolean;
  delivery_count: number;
  age: number | null;
  exchange: string;
  routing_key: string;
  properties: Table & { headers?: Table };
  property_types?: { headers?: Table }; // of the values whose JSON doesn't tell them
  payload_bytes: number;
  payload: string;
  payload_encoding: "string" | "base64";
}

export interface Browsed {
  messages: Message[];
  queue_tag?: string; // absent if the queue's leader can't delete single messages
  looked_at: number;
  next: string | null;
}

export interface Move {
  vhost: string;
  name: string;
  queue: string;
  to?: string;
  match?: string;
  owner: string;
  state: "running" | "stopping" | "finished" | "stopped" | "failed";
  started: string;
  ended?: string;
  moved: number;
  without_queue: number;
  refused: number;
  full?: { queue: string; limit: string }[];
  interrupted?: boolean;
  waiting?: string;
  stopped_by?: string;
  error?: string;
}

export interface LinkEnd {
  uri?: string;
  queue?: string;
  exchange?: string;
  routing_key?: string;
  address?: string;
}

export interface Link {
  static?: boolean;
  vhost: string;
  kind: string;
  name: string;
  upstream?: string;
  node: string;
  owner: string;
  state: string;
  reason?: string;
  since?: string;
  last_error?: string;
  last_error_at?: string;
  passed: number;
  rate: number;
  exactly_once: boolean;
  source: LinkEnd;
  destination: LinkEnd;
}

export interface Overview {
  cluster_name: string;
  product_version: string;
  node?: string;
  message_stats: MessageStats;
  queue_totals: {
    messages_ready: number;
    messages_unacknowledged: number;
    messages_delayed: number;
    message_bytes: number;
  };
  listeners?: Listener[];
  object_totals: { queues: number; connections: number; consumers: number; channels: number; exchanges: number };
}

export interface Listener {
  node: string;
  protocol: string;
  ip_address: string;
  port: number;
}

export interface BrokerPage {
  name: string;
  host: string;
  listeners: Listener[] | null; // null: the broker did not answer
}

export interface Health {
  state: "sick" | "recovering" | "stalled";
  cause: "disk" | "network" | "lag";
  own_ms: number;
  others_ms: number;
  sits_out?: boolean;
}

export interface Broker {
  name: string;
  address?: string;
  running: boolean;
  since: string;
  state?: "joining" | "active" | "draining" | "removed" | "standby";
  leaves?: boolean;
  copies: number;
  copies_ahead: number;
  leads: number;
  may_stop: boolean;
  data_lost?: boolean;
  other_cluster?: boolean;
  dead_link?: string;
  detour?: string;
  health?: Health;
  alarm?: string;
}

export interface Mirror {
  name: string;
  lag: number;
  heard: boolean;
  behind: boolean;
}

export interface Group {
  id: number;
  kind: "topology" | "queues";
  leader: string;
  preferred_leader: string;
  members: string[];
  mirrors: Mirror[];
  moves?: { from: string[]; to: string[] };
  last: number;
}

export interface Promotion {
  group: number;
  when: string;
  from: string;
  to: string;
  term: number;
  reason: string;
  clean: boolean;
  leaderless_ms: number;
  positions: { broker: string; term: number; index: number; promise: boolean; unfit: boolean }[];
}

export interface Cluster {
  name: string;
  ack_quorum: string;
  brokers: Broker[];
  groups: Group[];
  promotions: Promotion[];
  moves_left: number;
  queues_moving: number;
  queues_moved?: { time: string; vhost: string; queues: string; details: string }[];
  upgrade?: { held: boolean; brokers?: string[]; features?: string[] };
  queues_to_spread?: number;
  spreading?: boolean;
  format_level: number;
  standbys?: Standby[];
  switching?: string[];
  links_stopped?: boolean;
}

export interface Standby {
  name: string;
  running: boolean;
  complete_up_to?: string;
  lag_seconds?: number;
  catching_up: boolean;
  alarm?: string;
}

export interface Node {
  name: string;
  running: boolean;
  uptime: number;
  version?: string;
  mem_used?: number;
  mem_limit: number;
  mem_alarm: boolean;
  disk_free?: number;
  disk_free_limit: number;
  disk_free_alarm: boolean;
  fd_used?: number;
  fd_total: number;
  sockets_used?: number;
  sockets_total?: number;
  log?: { disk_bytes: number; live_bytes: number; stream_bytes?: number; stream_copying?: StreamCopying[] };
}

export interface StreamCopying {
  group: number;
  copied_bytes: number;
  total_bytes: number;
}

export interface Account {
  name: string;
  tags: string[];
  password_hash: string;
  hashing_algorithm: string;
  limits: Record<string, number>;
}

export interface Vhost {
  name: string;
  description: string;
  tags: string[];
  default_queue_type: string;
  tracing: boolean;
  messages: number;
}

export interface Policy {
  vhost: string;
  name: string;
  pattern: string;
  "apply-to": string;
  priority: number;
  definition: Table;
}
