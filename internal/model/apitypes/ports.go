package apitypes

// PortsProperty is the AMQP server property in which a broker tells AMQP clients its ports: the same map as in the
// type Ports.
const PortsProperty = "mirrormq_ports"

// Ports is the response of GET /ports, which needs no login. A client that knows one listener of a broker finds the
// other listeners in this response. The response holds no host name, so a client stays with the host it knows.
type Ports struct {
	// Cluster is the cluster's id in hexadecimal, or "" until the brokers have agreed on one.
	Cluster string `json:"cluster_id,omitempty"`
	// Ports maps the schemes amqp, amqps, http and https to the ports that the broker has bound.
	Ports map[string]int `json:"ports"`
}
