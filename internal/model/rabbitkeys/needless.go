package rabbitkeys

// Several rows share these reasons.
const (
	tuned    = "the broker tunes this automatically"
	noErlang = "there is no Erlang runtime"
	onStderr = "the log goes to standard error, where the service manager can collect it"
)

// needless lists the keys that mean nothing here. The broker logs them as information.
var needless = []Row{
	// RabbitMQ's runtime and storage
	{
		keys: `background_gc_{enabled,target_interval} default_worker_pool_size delegate_count erlang.K
			hipe_compile memory_monitor_interval socket_writer.gc_threshold vhost_restart_strategy
			sysmon_handler.thresholds.busy_{ports,processes} sysmon_handler.triggers.{distribution_port,port}
			sysmon_handler.triggers.process.{garbage_collection,heap_size,long_scheduled_execution}
			management.{db_cache_multiplier,delegate_count}`,
		others: `{background_gc,default_worker_pool,delegate_count,erlang,hipe,kernel,memory_monitor}*
			{socket_writer,sysmon,vhost_restart,ssl_apps.}*`,
		Note: noErlang,
	},
	{
		keys:     "credentials_obfuscation.{cipher,enabled,hash,iterations}",
		Note:     "it hides passwords in Erlang's crash reports, and there is no Erlang runtime",
		Security: true,
	},
	{
		keys: `classic_queue.default_version message_store_shutdown_timeout queue_index_embed_msgs_below
			mirroring_sync_{batch_size,max_throughput} mnesia_table_loading_retry_{limit,timeout}
			metadata_store.khepri.default_timeout metadata_store.khepri.snapshot_interval@4.3 stream.read_ahead
			stream.read_ahead_limit@4.3 vm_memory_calculation_strategy`,
		others: "{classic_queue,message_store,metadata_store,mirroring,mnesia}* msg_store_file_size_limit",
		Note:   tuned,
	},
	{
		keys: `raft.{segment_max_entries,snapshot_chunk_size}
			raft.wal_{hibernate_after,max_batch_size,max_entries,max_size_bytes}
			raft.adaptive_failure_detector.{detection_threshold,heartbeat_interval,poll_interval,scaling_factor}
			quorum_queue.{commands_soft_limit,compute_checksums}
			quorum_queue.{compress_mem_tables,max_append_entries_rpc_batch_size,snapshot_chunk_size}@4.3
			quorum_queue.{segment,wal}_{compute_checksums,max_entries,max_size_bytes}@4.3
			quorum_queue.wal_max_batch_size@4.3`,
		others: "raft.* quorum_queue.*",
		Note:   tuned,
	},
	{
		keys: "vm_memory_high_watermark_paging_ratio",
		Note: "messages are always on disk, and the newest are also in memory",
	},
	{
		keys: "prevent_startup_if_node_was_reset",
		Note: "the other brokers of a cluster notice that one has lost its data",
	},

	// Sockets
	{
		keys: `{,mqtt.,stomp.,stream.}tcp_listen_options{,.backlog,.buffer,.delay_send,.dontroute,.exit_on_close,.fd}
			{,mqtt.,stomp.,stream.}tcp_listen_options.{high,low}_{,msgq_}watermark
			{,mqtt.,stomp.,stream.}tcp_listen_options.{keepalive,linger.on,linger.timeout,nodelay,port,priority}
			{,mqtt.,stomp.,stream.}tcp_listen_options.{recbuf,send_timeout,send_timeout_close,sndbuf,tos}`,
		others: "{,mqtt.,stomp.,stream.}tcp_listen_options.*",
		Note:   tuned,
	},
	{
		keys: `{,mqtt.,stomp.,stream.,web_mqtt.,web_stomp.}num_acceptors.{tcp,ssl}
			{management,prometheus}.ssl.backlog
			web_{mqtt,stomp}.{tcp.backlog,ssl.backlog,use_file_handle_cache}
			stream.{initial_credits,credits_required_for_unblocking}`,
		others: `{,mqtt.,stomp.,stream.,web_amqp.,web_mqtt.,web_stomp.}num_{acceptors.*,tcp_acceptors,ssl_acceptors}
			web_amqp.{tcp.backlog,ssl.backlog,use_file_handle_cache}`,
		Note: tuned,
	},
	{
		keys: `{management,prometheus}.{tcp,ssl}.{compress,idle_timeout,inactivity_timeout,max_keepalive,request_timeout,shutdown_timeout}
			management.listener.server.{compress,idle_timeout,inactivity_timeout,max_keepalive,request_timeout,shutdown_timeout}`,
		others: "management.{tcp,listener}.* prometheus.tcp.*",
		Note:   tuned,
	},
	{
		keys: `web_{mqtt,stomp}.cowboy_opts.{idle_timeout,timeout,max_empty_lines,max_headers,max_keepalive}
			web_{mqtt,stomp}.cowboy_opts.max_{header_name,header_value,request_line}_length`,
		others: "web_{amqp,mqtt,stomp}.cowboy_opts.*",
		Note:   "the WebSocket handshake may take 64 KiB, and must end within the 10 seconds for the login",
	},
	{
		keys:   "web_{mqtt,stomp}.ws_opts.compress",
		others: "web_amqp.ws_opts.compress",
		same:   "false",
		Note:   "WebSocket messages are not compressed",
	},
	{
		keys: "handshake_timeout ssl_handshake_timeout {mqtt,stomp}.login_timeout",
		Note: "a client has 10 seconds to log in",
	},

	// TLS
	{keys: "ssl_options", same: "none", Note: "TLS options have keys that begin with ssl_options.", Security: true},
	{keys: "ssl_allow_poodle_attack", Note: "the broker uses TLS 1.2 and 1.3", Security: true},
	{
		keys: `{ssl_options,management.ssl,management.listener.ssl_opts,prometheus.ssl}.honor_{cipher,ecc}_order
			{web_mqtt.ssl,web_stomp.ssl,auth_http.ssl_options,auth_ldap.ssl_options}.honor_{cipher,ecc}_order`,
		Note:     "the broker chooses among the allowed ciphers and curves in Go's order",
		Security: true,
	},
	{
		keys: `{ssl_options,management.ssl,management.listener.ssl_opts}.{client_renegotiation,secure_renegotiate}
			{prometheus,web_mqtt,web_stomp}.ssl.{client_renegotiation,secure_renegotiate}
			auth_{http,ldap}.ssl_options.{client_renegotiation,secure_renegotiate}
			amqp_client.ssl_options.secure_renegotiate@4.3`,
		Note:     "the broker never renegotiates",
		Security: true,
	},
	{
		keys: `{ssl_options,management.listener.ssl_opts}.{dh,dhfile,psk_identity}
			auth_{http,ldap}.ssl_options.{dh,dhfile}`,
		Note:     "the broker has no ciphers with DHE or PSK",
		Security: true,
	},
	{keys: "ssl_options.bypass_pem_cache", Note: "changed files are always reloaded"},
	{
		keys: `ssl_options.{log_alert,log_level} management.listener.ssl_opts{,.log_alert}
			auth_{http,ldap}.ssl_options.{log_alert,reuse_sessions,fail_if_no_peer_cert}
			auth_oauth2.https.fail_if_no_peer_cert amqp_client.ssl_options.{log_alert,reuse_sessions}@4.3`,
		Note: "the broker does not need it",
	},

	// Logins and definitions
	{
		keys: `auth_cache.{cache_module,cache_refusals} auth_http.connection_timeout
			auth_ldap.{connection_pool_size,idle_timeout,log}`,
		Note: "the broker has its own cache and pools for all backends",
	},
	{
		keys:     "management.oauth_response_type",
		Note:     "the page always signs in with an authorization code",
		Security: true,
	},
	{
		keys:     "stream.ssl_cert_login",
		Note:     "a client logs in with its certificate if auth_mechanisms has EXTERNAL",
		Security: true,
	},
	{
		keys:     "mqtt.ssl_cert_login_san_{type,index}",
		Note:     "it applies only with mqtt.ssl_cert_client_id_from",
		Security: true,
	},
	{others: "track_auth_attempt_source", Note: "refused logins are logged with their address"},
	{
		keys: "definitions.{skip_if_unchanged,hashing.algorithm}",
		same: "true",
		Note: "unchanged definitions are always skipped",
	},
	{
		keys: `definitions.import_backend definitions.tls.{cacertfile,cert,certfile,ciphers.*,crl_check,depth,dh}
			definitions.tls.{fail_if_no_peer_cert,keyfile,log_alert,log_level,password,reuse_session}
			definitions.tls.{reuse_sessions,secure_renegotiate,verify,versions.*}
			definitions.tls.cacerts.*@3.13`,
		others:   "definitions.*",
		same:     "local_filesystem",
		Note:     "load-definitions reads only local files",
		Security: true,
	},

	// The cluster
	{keys: "cluster_keepalive_interval net_ticktime", others: "net_ticktime*", Note: tuned},
	{
		keys:   "cluster_partition_handling.pause_if_all_down.{nodes.*,recover}",
		others: "cluster_partition_handling.*",
		Note:   "brokers without a majority wait",
	},
	{
		keys: `cluster_formation.{discovery_retry_interval,discovery_retry_limit,internal_lock_retries}
			cluster_formation.{lock_retry_limit,lock_retry_timeout,node_type,registration.enabled}
			cluster_formation.randomized_startup_delay_range.{min,max}@3.13`,
		others: "cluster_formation.*",
		Note:   "brokers wait for each other, and need no lock to found a cluster",
	},
	{
		keys: `cluster_formation.k8s.{address_type,cert_path,host,namespace_path,port,scheme,seed_node}
			cluster_formation.k8s.{service_name,token_path}
			cluster_formation.k8s.tls.{cacertfile,certfile,fail_if_no_peer_cert,keyfile,verify}
			cluster_formation.proxy.{http_proxy,https_proxy,proxy_exclusions.*}`,
		others: "cluster_formation.k8s.*",
		Note:   "discovery computes the pods' names, and doesn't ask Kubernetes",
	},
	{
		keys: `distribution.listener.port_range.max
			stream.replication.{address_family,port_range.min,port_range.max}`,
		Note: "the brokers use one port",
	},
	{
		keys: `quorum_queue.continuous_membership_reconciliation.{enabled,auto_remove,interval}
			quorum_queue.continuous_membership_reconciliation.{target_group_size,trigger_interval}`,
		Note: "the cluster spreads its replicas by itself",
	},
	{
		keys: "queue_{master,leader}_locator",
		Note: "the cluster spreads the queues, unless an argument or a policy names a locator",
	},

	// The log and statistics
	{keys: "log.console", same: "true", Note: onStderr},
	{keys: "log.file", same: "false", Note: onStderr},
	{
		keys: `log.dir log.{channel,connection,federation,mirroring,queue,ra,upgrade}.file log.user.file@4.3
			log.{file,default}.rotation.{compress,count,date,size}
			log.{channel,connection,federation,mirroring,queue,ra,upgrade}.rotation.{compress,count,date,size}
			log.user.rotation.{compress,count,date,size}@4.3`,
		others: "log.*",
		Note:   onStderr,
	},
	{
		keys: `log.{console,file}.formatter.{json.field_map,json.verbosity_map,level_format,plaintext.format,single_line,time_format}
			log.console.{stdio,use_colors} log.{error_logger_format_depth,summarize_process_state}
			log.console.color_esc_seqs.{alert,critical,debug,emergency,error,info,notice,warning}`,
		Note: "the log has its own format, as text or JSON",
	},
	{
		keys: `collect_statistics{,_interval} management.{rates_mode,disable_stats,enable_queue_totals}
			management.sample_retention_policies.*.* management_agent.disable_metrics_collector`,
		others: "management_agent.* management.sample_retention_policies.*",
		Note:   "statistics are always enabled and current",
	},
	{
		keys: "{management_agent,prometheus}.filter_aggregated_queue_metrics_pattern",
		Note: "the totals count all queues",
	},
	{
		keys:   "tracing.{dir,username,password}",
		others: "tracing.*",
		Note:   "traces are stored in the cluster, not in files",
	},

	// The page
	{
		keys:     "management.require_auth_for_api_reference",
		Note:     "the broker serves no reference of its API, only a list of its main paths",
		Security: true,
	},
	{
		keys:     "management.credential_encryption_secret@4.3",
		Note:     "the page keeps no password in the browser",
		Security: true,
	},
	{
		keys:     "management.definitions.require_json_extension@4.3",
		Note:     "an upload is parsed as JSON, and its name is never used",
		Security: true,
	},

	// Plugins
	{keys: "mqtt.retained_message_store_dets_sync_interval", Note: "all brokers store the retained messages on disk"},
	{
		keys: "mqtt.durable_queue_type",
		Note: "a session's queues have the default queue type, and all durable queues are replicated",
	},
	{keys: "mqtt.mailbox_soft_limit", Note: "a clean session keeps its messages of QoS 0 while the broker has memory"},
	{
		keys: `federation.{exchanges,queues}.connection_close_timeout
			federation.{exchanges,queues}.shutdown.{link_batch_size,throttle_delay,timeout}
			federation.shutdown.{link_batch_size,throttle_delay,timeout}@4.1 shovel.local.max_credit`,
		others: "federation.*",
		Note:   tuned,
	},
	{others: "web_{mqtt,stomp}_examples.*", Note: "the broker opens no port for example pages"},
	{others: "shovel.defaults.*", Note: "as in RabbitMQ 4, this has no effect"},
	{
		keys:   "amqp1_0.{convert_amqp091_headers_to_app_props,convert_app_props_to_amqp091_headers,protocol_strict_mode}@3.13",
		others: "amqp1_0.*",
		Note:   "AMQP 1.0 works as in RabbitMQ 4",
	},
}
