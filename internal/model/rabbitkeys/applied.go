package rabbitkeys

// applied lists the keys that have their effect.
var applied = []Row{
	// Listeners
	{keys: "listeners.{tcp,ssl}{,.*}", Note: "`--amqp`, `--amqps`", Security: true},
	{
		keys:     "{mqtt,stomp,stream}.listeners.{tcp,ssl}{,.*}",
		Note:     "`--mqtt`, `--stomp`, `--stream`, and their flags with TLS",
		Security: true,
	},
	{
		keys:     "web_{mqtt,stomp}.{tcp,ssl}.{ip,port,listener} web_stomp.port",
		Note:     "`--web-mqtt`, `--web-stomp`, and their flags with TLS",
		Security: true,
	},
	{
		keys:     "management.{tcp,ssl,listener}.{ip,port} management.listener.ssl",
		Note:     "`--http`, `--https`",
		Security: true,
	},
	{
		keys:     "prometheus.{tcp,ssl}.{ip,port} prometheus.tcp.listener",
		Note:     "`--prometheus`, `--prometheus-tls`",
		Security: true,
	},
	{keys: "prometheus.return_per_object_metrics", Note: "`--prometheus-per-object`"},
	{keys: "message_interceptors.incoming.set_header_{timestamp,routing_node}.overwrite@3.13", Note: "`--stamp-time`, `--stamp-broker`"},
	{keys: "proxy_protocol {mqtt,stomp,web_mqtt,web_stomp}.proxy_protocol", Note: "`--proxy-from`", Security: true},

	// TLS
	{
		keys: `{ssl_options,management.ssl,management.listener.ssl_opts,prometheus.ssl}.{cacertfile,certfile,keyfile,password}
			web_{mqtt,stomp}.ssl.{cacertfile,certfile,keyfile,password}`,
		Note:     "`--tls-cert`, `--tls-key`, `--tls-client-ca`, `--tls-options`",
		Security: true,
	},
	{
		keys: `{ssl_options,management.ssl,management.listener.ssl_opts,prometheus.ssl}.{verify,fail_if_no_peer_cert,depth}
			web_{mqtt,stomp}.ssl.{depth,crl_check} {ssl_options,management.listener.ssl_opts}.crl_check
			ssl_options.crl_sources.*{,.path,.timeout}`,
		Note:     "`--tls-options`: the check of clients' certificates",
		Security: true,
	},
	{
		keys: `{ssl_options,management.ssl,prometheus.ssl,web_mqtt.ssl,web_stomp.ssl}.{versions.*,ciphers.*,reuse_sessions}
			management.listener.ssl_opts.{versions.*,reuse_sessions}`,
		Note:     "`--tls-options`, within TLS 1.2 and 1.3",
		Security: true,
	},
	{
		keys:     "amqp_client.ssl_options.{cacertfile,certfile,keyfile,password,verify,depth,crl_check}@4.3",
		Note:     "`--link-tls`",
		Security: true,
	},

	// Users and logins
	{
		keys:     "default_{user,pass,vhost} default_user_tags.* default_permissions.{configure,read,write}",
		Note:     "`--admin-user` and the other flags for the first user",
		Security: true,
	},
	{
		keys:     "loopback_users{,.*}",
		Note:     "`--remote-guest`. For another user than `guest`, `true` stops the start",
		Security: true,
	},
	{
		keys:     "load_definitions management.load_definitions definitions.local.path",
		Note:     "`--load-definitions`",
		Security: true,
	},
	{
		keys: `auth_backends.*{,.authn,.authz} auth_mechanisms.* ssl_cert_login_{from,san_index,san_type}
			auth_cache.cached_backend{,.authn,.authz} auth_cache.cache_ttl management.disable_basic_auth`,
		Note:     "`--logins`",
		Security: true,
	},
	{
		keys:     "auth_http.{http_method,request_timeout} auth_http.{user,vhost,resource,topic}_path",
		Note:     "`--logins`: the backend `http`",
		Security: true,
	},
	{
		keys: `auth_ldap.{servers.*,port,timeout,use_ssl,use_starttls,user_bind_pattern,user_dn_pattern}
			auth_ldap.{dn_lookup_attribute,dn_lookup_base,group_lookup_base}
			auth_ldap.{dn_lookup_bind,other_bind}{,.user_dn,.password}
			auth_ldap.queries.{vhost_access,resource_access,topic_access,tags}`,
		Note:     "`--logins`: the backend `ldap`",
		Security: true,
	},
	{
		keys: `auth_{http,ldap}.ssl_options{,.cacertfile,.certfile,.keyfile,.password}
			auth_{http,ldap}.ssl_options.{verify,depth,sni,hostname_verification,versions.*}`,
		Note:     "`--logins`: TLS to a backend. The broker checks the host name unless `sni` is `disable`",
		Security: true,
	},
	{
		keys: `auth_oauth2.{resource_server_id,verify_aud,scope_prefix,additional_scopes_key,preferred_username_claims.*}
			auth_oauth2.scope_aliases.*{,.alias,.scope} auth_oauth2.require_exp@4.3`,
		Note:     "`--logins`: the claims of tokens",
		Security: true,
	},
	{
		keys: `auth_oauth2.{default_oauth_provider,jwks_url,https.peer_verification}
			auth_oauth2.{,oauth_providers.*.}{issuer,jwks_uri,default_key,signing_keys.*,algorithms.*}
			auth_oauth2.{,oauth_providers.*.}{authorization,token}_endpoint
			auth_oauth2.{,oauth_providers.*.}discovery_endpoint_{path,params.*}
			auth_oauth2.{,oauth_providers.*.}https.{cacertfile,depth,hostname_verification,verify}`,
		Note:     "`--logins`: the identity provider. Only the default provider counts",
		Security: true,
	},
	{
		keys: `management.oauth_{enabled,client_id,client_secret,scopes,provider_url,metadata_url,disable_basic_auth}
			management.oauth_{authorization,token}_endpoint_params.* management.oauth_initiated_logon_type`,
		Note:     "`--logins`: signing in to the page, which must begin at the broker",
		Security: true,
	},

	// Limits and defaults
	{keys: "heartbeat", Note: "`--heartbeat`"},
	{keys: "frame_max", Note: "`--frame-max`; 0 offers 16 MiB"},
	{keys: "channel_max max_channels_per_connection@4.3", Note: "`--channel-max`; 0 offers 65535"},
	{keys: "connection_max max_connections@4.3", Note: "`--max-connections`, which counts all protocols"},
	{keys: "max_message_size", Note: "`--max-message-size`"},
	{keys: "consumer_timeout", Note: "`--consumer-timeout`"},
	{keys: "default_queue_type", Note: "`--default-queue-type`"},
	{keys: "vm_memory_high_watermark.{absolute,relative} total_memory_available_override_value", Note: "`--memory-high-watermark`"},
	{keys: "disk_free_limit.{absolute,relative}", Note: "`--disk-free-limit`"},

	// The cluster
	{keys: "cluster_name", Note: "`--cluster-name`"},
	{keys: "cluster_formation.classic_config.nodes.*", Note: "`--cluster`"},
	{
		keys: "cluster_formation.{peer_discovery_backend,target_cluster_size_hint,k8s.hostname_suffix,dns.hostname}",
		Note: "`--discover` and `--cluster-size`, for Kubernetes and DNS",
	},
	{keys: "distribution.listener.{interface,port_range.min}", Note: "`--backbone`", Security: true},
	{keys: "cluster_partition_handling", Note: "`--pause-minority`, which is the default. Other modes have no effect"},

	// The log, the page and events
	{keys: "log.{console,file,default}.level", Note: "`--log-level`"},
	{keys: "log.{console,file}.formatter", Note: "`--log-format`"},
	{keys: "management.path_prefix", Note: "`--http-path-prefix`"},
	{keys: "management.login_session_timeout", Note: "`--http-session-time`", Security: true},
	{keys: "management.hsts.policy", Note: "`--hsts`", Security: true},
	{
		keys:     "management.cors.allow_origins{,.*} management.cors.max_age",
		Note:     "`--cors-origins`, `--cors-max-age`",
		Security: true,
	},
	{keys: "event_exchange.{vhost,protocol}", Note: "`--event-vhost`, `--event-protocol`"},

	// The protocols beside AMQP 0-9-1
	{
		keys: `anonymous_login_{user,pass} mqtt.{allow_anonymous,ssl_cert_login} mqtt.default_{user,pass}@3.13
			stomp.{default_user,default_pass,ssl_cert_login,implicit_connect,hide_server_info}
			web_stomp.use_http_auth`,
		Note:     "`--protocols`: logins",
		Security: true,
	},
	{
		keys:     "web_{mqtt,stomp}.{allow_origins,allow_origins.*,hsts.policy}@4.3",
		Note:     "`--protocols`: web pages",
		Security: true,
	},
	{
		keys: `mqtt.{vhost,exchange,prefetch,sparkplug,topic_alias_maximum,max_packet_size_authenticated}
			mqtt.{max_session_expiry_interval_seconds,subscription_ttl} web_mqtt.ws_path`,
		Note: "`--protocols`: MQTT",
	},
	{
		keys: "stomp.default_{vhost,topic_exchange,nack_requeue} web_stomp.{ws_path,ws_frame}",
		Note: "`--protocols`: STOMP",
	},
	{
		keys: "stream.advertised_{,tls_}{host,port} stream.{frame_max,heartbeat}",
		Note: "`--protocols`: the stream protocol",
	},
}
