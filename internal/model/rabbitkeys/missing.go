package rabbitkeys

// missing lists the keys whose effect the broker lacks. It warns of them, or refuses them: see Row.IsWeakening.
var missing = []Row{
	// Security: the broker does not start with these keys, or keeps their listeners closed
	{
		keys:     "definitions.https.url",
		others:   "definitions.url",
		Note:     "the broker starts with guest, not with the users defined at this URL: save the file and name it in load-definitions",
		Security: true,
	},
	{
		keys:     "credential_validator.{validation_backend,min_length,regexp}",
		others:   "credential_validator.*",
		same:     "rabbit_credential_validator_accept_everything",
		Note:     "any password that is not empty is accepted: remove the setting, and check passwords where you create users",
		Security: true,
	},
	{
		keys:     "password_hashing_module",
		same:     "rabbit_password_hashing_sha256 rabbit_password_hashing_md5",
		Note:     "new passwords are hashed with SHA-256; existing SHA-512 and MD5 hashes still work: remove the setting",
		Security: true,
	},
	{
		keys:     "http_dispatch.auth_backends.*{,.authn,.authz}",
		others:   "http_dispatch.auth_backends.*",
		Note:     "the HTTP API uses auth_backends: remove the setting, and give tags only to the users of the API",
		Security: true,
	},
	{
		keys:     "management.restrictions.{operator_policy_changes,quorum_queue_replica_operations}.disabled",
		others:   "management.restrictions.*",
		same:     "false",
		Note:     "administrators can make these changes over HTTP: remove the setting, and block those routes in a proxy",
		Security: true,
	},
	{
		keys:     "management.http.hide_allow_header@4.3",
		same:     "false",
		Note:     "the answer to OPTIONS lists the methods of a path: remove the setting, and drop the header Allow in a proxy",
		Security: true,
	},
	{
		keys:     "prometheus.authentication.enabled",
		same:     "false",
		Note:     "the prometheus port asks for no password: remove the setting, and protect the port with prometheus.tcp.ip or a proxy",
		Security: true,
	},
	{
		keys: `trust_store.{directory,url,providers.*,refresh_interval,https_request_timeout,ssl_options}
			trust_store.ssl_options.{cacertfile,cert,certfile,client_renegotiation,crl_check,depth,dh,dhfile}
			trust_store.ssl_options.{fail_if_no_peer_cert,honor_cipher_order,keyfile,log_alert,password}
			trust_store.ssl_options.{psk_identity,reuse_sessions,secure_renegotiate,verify,versions.*}
			trust_store.ssl_options.key.{DSAPrivateKey,PrivateKeyInfo,RSAPrivateKey}
			trust_store.ssl_options.cacerts.*@3.13 trust_store.ssl_options.ciphers.*@4.3`,
		others:   "trust_store.*",
		Note:     "every certificate that the CA signed is accepted: remove the trust store, and use a CA that signs only these clients",
		Security: true,
	},
	{
		keys:     "mqtt.ssl_cert_client_id_from",
		Note:     "a client can take any client id, whatever its certificate says",
		Security: true,
	},
	{
		keys:     "mqtt.message_interceptors.*.*.*",
		others:   "mqtt.message_interceptors.*",
		same:     "false",
		Note:     "the broker doesn't add the client id to messages, so a client can forge that header",
		Security: true,
	},
	{
		others:   "{mqtt,stomp,stream}.tcp_listen_options.ip",
		Note:     "write the host into the protocol's listeners.tcp.default",
		Security: true,
	},
	{
		keys:     "auth_{http,ldap}.ssl_options.crl_check auth_oauth2.{,oauth_providers.*.}https.crl_check",
		same:     "false",
		Note:     "the broker reads no revocation lists for a backend: trust only that server's CA",
		Security: true,
	},
	{
		keys: `auth_{http,ldap}.ssl_options.{cert,psk_identity}
			auth_{http,ldap}.ssl_options.key.{DSAPrivateKey,PrivateKeyInfo,RSAPrivateKey}
			auth_{http,ldap}.ssl_options.cacerts.*@3.13 auth_{http,ldap}.ssl_options.ciphers.*@4.3`,
		Note:     "the broker connects to a backend with PEM files and Go's ciphers: use cacertfile, certfile and keyfile",
		Security: true,
	},
	{keys: "auth_ldap.servers", Note: "LDAP needs a server: name it in auth_ldap.servers.1", Security: true},
	{
		keys: `auth_oauth2.resource_servers.*.{id,oauth_provider_id,resource_server_type,scope_prefix}
			auth_oauth2.resource_servers.*.{additional_scopes_key,preferred_username_claims.*}
			auth_oauth2.resource_servers.*.scope_aliases.*{,.alias,.scope}
			auth_oauth2.resource_servers.*.{require_exp,verify_aud}@4.3`,
		Note:     "the broker has one audience: name it in auth_oauth2.resource_server_id",
		Security: true,
	},
	{
		keys: `management.oauth_resource_servers.*.{id,label,disabled}
			management.oauth_resource_servers.*.oauth_{client_id,client_secret,scopes,provider_url,metadata_url}
			management.oauth_resource_servers.*.oauth_{initiated_logon_type,response_type}
			management.oauth_resource_servers.*.oauth_{authorization,token}_endpoint_params.*`,
		Note:     "the page signs in with one client: use management.oauth_client_id",
		Security: true,
	},
	{
		keys: `amqp_client.ssl_options.{cacerts.*,cert,psk_identity,sni}@4.3
			amqp_client.ssl_options.key.{DSAPrivateKey,PrivateKeyInfo,RSAPrivateKey}@4.3`,
		Note:     "links have no such TLS option: use PEM files, and server_name_indication in a link's URI",
		Security: true,
	},
	{
		keys:     "amqp_client.ssl_options.versions.*@4.3",
		same:     "tlsv1.2",
		Note:     "links use TLS 1.2 and 1.3: list tlsv1.2, and let the other broker demand 1.3",
		Security: true,
	},
	{
		keys: `amqp10_client.ssl_options.{cacertfile,cacerts.*,cert,certfile,crl_check,depth,keyfile,log_alert}@4.3
			amqp10_client.ssl_options.{password,psk_identity,reuse_sessions,secure_renegotiate,sni,verify}@4.3
			amqp10_client.ssl_options.versions.*@4.3
			amqp10_client.ssl_options.key.{DSAPrivateKey,PrivateKeyInfo,RSAPrivateKey}@4.3`,
		others:   "amqp10_client.ssl_options.*",
		Note:     "write the option below amqp_client.ssl_options, which applies to all links, or into the shovels' URIs",
		Security: true,
	},
	{keys: "amqp{,10}_client.ssl_options@4.3", same: "none", Note: "each TLS option needs a key of its own", Security: true},

	// Security: the broker is no less strict without these keys
	{
		keys:     "management.csp.policy",
		Note:     "the page has a policy of its own, which allows only the broker's files",
		Security: true, noWeaker: true,
	},
	{
		keys: `management.headers.{content_type_options,frame_options,xss_protection}
			management.headers.referrer_policy@4.3`,
		others:   "management.headers.*",
		same:     "nosniff no-referrer",
		Note:     "the headers can't be changed; the page allows no frames, no sniffing and no referrer",
		Security: true, noWeaker: true,
	},
	{
		keys:     "default_users.*.{configure,password,read,tags,vhost_pattern,write}",
		others:   "default_users.*",
		Note:     "create users with definitions",
		Security: true, noWeaker: true,
	},
	{
		keys:     "amqp1_0.default_user@3.13",
		Note:     "use anonymous_login_user; by default, an anonymous client of AMQP 1.0 tries the login of guest",
		Security: true, noWeaker: true,
	},
	{
		keys: `{ssl_options,management.listener.ssl_opts}.cert
			{ssl_options,management.listener.ssl_opts}.cacerts.*@3.13
			{ssl_options,management.listener.ssl_opts}.key.{DSAPrivateKey,PrivateKeyInfo,RSAPrivateKey}`,
		Note:     "name PEM files in certfile, keyfile and cacertfile instead",
		Security: true, noWeaker: true,
	},
	{
		keys:     "auth_http.authorization_failure_disclosure@4.3",
		Note:     "a client never sees the backend's reason",
		Security: true, noWeaker: true,
	},
	{
		keys:     "auth_oauth2.resource_server_type",
		Note:     "a token's authorization_details give no rights: let the provider issue scopes",
		Security: true, noWeaker: true,
	},
	{
		keys:     "auth_oauth2.{,oauth_providers.*.}end_session_endpoint",
		Note:     "signing out ends the broker's session, but not the provider's",
		Security: true, noWeaker: true,
	},
	{others: "tcp_listen_options.ip", Note: "write the host into listeners.tcp.default"},

	// Limits
	{
		keys: `channel_max_per_node cluster_{exchange,queue}_limit consumer_max_per_channel vhost_max
			link_max_per_session session_max_per_connection runtime_parameters.limits.*
			management.http.max_body_size initial_frame_max stream.initial_frame_max@4.3
			stomp.max_frame_size_unauthenticated@4.3
			stream.{max_super_stream_partitions,max_uncompressed_sub_entry_batch_size}@4.3`,
		Note: "the broker's own limits apply, and those of vhosts and users",
	},
	{
		keys: `ranch_connection_max web_{mqtt,stomp}.max_connections {mqtt,stream}.max_connections@4.3
			{management,prometheus}.{tcp,ssl}.max_connections@4.3`,
		others: "web_amqp.max_connections",
		Note:   "a listener has no limit of its own; max-connections limits the connections of all protocols together",
	},
	{
		keys:   "default_limits.vhosts.*.{max_connections,max_queues,pattern}",
		others: "default_limits.*",
		Note:   "this is set per vhost, through the HTTP API or definitions",
	},
	{
		keys: `default_policies.operator.*.{apply_to,queue_pattern,vhost_pattern,delivery_limit,expires,message_ttl}
			default_policies.operator.*.max_{in_memory_bytes,in_memory_length,length,length_bytes}
			default_policies.operator.*.classic_queues.{ha_mode,ha_params,ha_sync_mode,queue_version}`,
		others: "default_policies.*",
		Note:   "set an operator policy after creating the vhost",
	},
	{
		keys: "stomp.max_frame_size",
		Note: "max-message-size limits a frame with content-length, and others may have 4 MiB",
	},
	{keys: "mqtt.max_packet_size_unauthenticated", same: "65536", Note: "CONNECT may have 64 KiB"},
	{
		keys:   "web_{mqtt,stomp}.ws_opts.max_frame_size",
		others: "web_amqp.ws_opts.max_frame_size",
		Note:   "max-message-size limits messages, however WebSocket splits them",
	},
	{
		keys:   "web_{mqtt,stomp}.ws_opts.idle_timeout",
		others: "web_amqp.ws_opts.idle_timeout",
		Note:   "only the protocol's heartbeats end a silent connection",
	},

	// Queues and messages
	{
		keys: "queue_types.{classic,quorum,stream}.enabled exchange_types.local_random.enabled",
		same: "true",
		Note: "all types of queues and exchanges are enabled",
	},
	{
		keys:   "deprecated_features.permit.*",
		others: "deprecated_features*",
		same:   "true",
		Note:   "the features that the broker has can't be turned off",
	},
	{
		keys:   "quorum_queue.property_equivalence.relaxed_checks_on_redeclaration",
		others: "quorum_queue.property_equivalence.*",
		same:   "false",
		Note:   "a redeclaration must repeat the queue's type and arguments",
	},
	{keys: "quorum_queue.initial_cluster_size", Note: "set the number of replicas with --copies"},
	{keys: "consumer_disconnected_timeout@4.3", Note: "set --unacked-grace"},
	{
		keys: "message_interceptors.*.*.*",
		Note: "only the incoming interceptors set_header_timestamp and set_header_routing_node work",
	},
	{
		keys: "mqtt.disconnect_on_unauthorized",
		same: "true",
		Note: "the broker disconnects a client that lacks a right",
	},
	{
		keys: "mqtt.retained_message_store",
		same: "rabbit_mqtt_retained_msg_store_dets",
		Note: "all brokers store the retained messages on disk",
	},
	{
		keys: "amqp1_0.default_vhost@3.13",
		same: "/",
		Note: "a client of AMQP 1.0 names its vhost in its hostname, as in RabbitMQ 4",
	},
	{
		keys:   "shovel.{operating_mode,topology.predeclared} shovel.delete_after_duration_floor@4.3",
		others: "shovel.*",
		Note:   "each shovel has its own settings, such as src-predeclared",
	},

	// The cluster and the machine
	{keys: "{raft,stream}.data_dir", Note: "all data are in one directory: mount another disk at --data"},
	{
		keys: "cluster_formation.k8s.ordinal_start",
		same: "0",
		Note: "discovery numbers the pods from 0, so any other value stops the start: list them in --cluster instead",
	},
	{
		keys: "cluster_formation.node_cleanup.{interval,only_log_warning}",
		Note: "no broker is removed automatically: run mirrormq remove",
	},
	{
		keys: `cluster_formation.aws.{access_key_id,secret_key,region,use_autoscaling_group,use_private_ip}
			cluster_formation.aws.{hostname_path,instance_tags}{,.*}
			cluster_formation.aws.ec2_instance_states.* aws.prefer_imdsv2`,
		others: "aws.*",
		Note:   "there is no discovery by AWS: list all brokers in --cluster, or some running brokers in --join",
	},
	{
		keys: `cluster_formation.{consul,etcd}.{cluster_name,host,port,scheme,lock_timeout,lock_wait_time,ssl_options}
			cluster_formation.consul.{acl_token,deregister_after,domain_suffix,include_nodes_with_warnings}
			cluster_formation.consul.{lock_prefix,use_longname,svc}
			cluster_formation.consul.svc_{meta,tags}{,.*}
			cluster_formation.consul.svc_{addr,addr_auto,addr_nic,addr_use_nodename,id,port,ttl}
			cluster_formation.etcd.{endpoints,endpoints.*,key_prefix,node_ttl,username,password}
			cluster_formation.{consul,etcd}.ssl_options.{cacertfile,cert,certfile,ciphers.*,crl_check,depth}
			cluster_formation.{consul,etcd}.ssl_options.{keyfile,log_alert,password,psk_identity,reuse_sessions}
			cluster_formation.{consul,etcd}.ssl_options.{secure_renegotiate,verify,versions.*}
			cluster_formation.{consul,etcd}.ssl_options.key.{DSAPrivateKey,PrivateKeyInfo,RSAPrivateKey}
			cluster_formation.{consul,etcd}.ssl_options.cacerts.*@3.13
			cluster_formation.consul.ssl_options.{dh,dhfile,fail_if_no_peer_cert}
			cluster_formation.etcd.ssl_options.{dh,dhfile,fail_if_no_peer_cert}@3.13`,
		Note: "there is no discovery by Consul or etcd: list all brokers in --cluster, or some running brokers in --join",
	},
	{
		keys: "{cluster,node}_tags.* product.{name,version} motd_file",
		Note: "the broker shows no tags, no other product name and no message of the day",
	},
	{keys: "reverse_dns_lookups", same: "false", Note: "connections are listed with their clients' addresses"},

	// The log and metrics
	{
		keys: "log.{channel,connection,federation,mirroring,queue,ra,upgrade}.level log.user.level@4.3",
		Note: "the log has one level: set log.console.level",
	},
	{
		keys: `log.exchange{,.level,.formatter}
			log.exchange.formatter.{json.field_map,json.verbosity_map,level_format,plaintext.format,single_line,time_format}`,
		same: "false",
		Note: "the log goes only to standard error, not to an exchange",
	},
	{
		keys: `log.journald{,.fields,.level} log.syslog{,.facility,.formatter,.host,.identity,.ip,.level}
			log.syslog.{multiline_mode,port,protocol,transport}
			log.syslog.formatter.{json.field_map,json.verbosity_map,level_format,plaintext.format,single_line,time_format}
			log.syslog.ssl_options.{cacertfile,cert,certfile,client_renegotiation,crl_check,depth,dh,dhfile}
			log.syslog.ssl_options.{fail_if_no_peer_cert,honor_cipher_order,honor_ecc_order,keyfile,log_alert}
			log.syslog.ssl_options.{password,psk_identity,reuse_sessions,secure_renegotiate,verify,versions.*}
			log.syslog.ssl_options.key.{DSAPrivateKey,PrivateKeyInfo,RSAPrivateKey}
			log.syslog.ssl_options.cacerts.*@3.13`,
		same: "false",
		Note: onStderr,
	},
	{
		keys: "management.http_log_dir http_dispatch.access_log_dir@4.3",
		Note: "there is no log of HTTP requests; the history of changes names who has changed what",
	},
	{keys: "prometheus.path", same: "/metrics", Note: "metrics are served at /metrics"},
	{
		others: "management.enable_uaa",
		Note:   "as in RabbitMQ 4, this has no effect, and the page takes passwords: use management.oauth_enabled",
	},
	{others: "management.* prometheus.*", Note: "the HTTP listeners have no such setting: check its spelling"},
}
