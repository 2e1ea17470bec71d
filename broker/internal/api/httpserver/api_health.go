package httpserver

import (
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/inprocess"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// healthHandlers serves the health checks of the API.
type healthHandlers struct {
	*local
	source  healthSource
	control Control
	peers   *peers
}

type healthSource interface {
	Node() apitypes.Node
	Totals([]apitypes.Queue) figures.Totals
}

// healthRoutes returns the routes of RabbitMQ's health checks. Load balancers, monitoring systems
// and scripts for rolling restarts use them. MirrorMQ's own checks are /healthz and /readyz.
func (s *healthHandlers) healthRoutes() []route {
	var routes []route
	add := func(path string, check func(args []string) object) {
		serve := func(w http.ResponseWriter, _ *http.Request, args []string) { writeCheck(w, check(args)) }
		routes = append(routes, route{path, managing, onGet(serve)})
	}
	for _, name := range []string{"virtual-hosts", "is-in-service", "ready-to-serve-clients", "metadata-store/initialized", "metadata-store/initialized/with-data"} {
		add("health/checks/"+name, s.checkReady)
	}
	add("health/checks/alarms", func([]string) object { return s.checkAlarms(s.brokers()) })
	add("health/checks/local-alarms", s.checkLocalAlarms)
	add("health/checks/port-listener/*", s.checkPort)
	add("health/checks/protocol-listener/*", s.checkProtocol)
	add("health/checks/certificate-expiration/*/*", s.checkCertificates)
	add("health/checks/below-node-connection-limit", s.checkConnections)
	add("health/checks/node-is-quorum-critical", s.checkCritical)
	add("health/checks/node-is-mirror-sync-critical", s.checkCritical)
	for _, path := range []string{"all-vhosts", "all-vhosts/pattern/*", "vhost/*", "vhost/*/pattern/*"} {
		add("health/checks/quorum-queues-without-elected-leaders/"+path, s.checkLeaders)
	}
	add("health/checks/reached-target-cluster-size", s.checkSize)
	add("health/checks/initial-sync", s.checkInitialSync)
	add("healthchecks/node", s.checkLocalAlarms)
	return append(routes, route{"healthchecks/node/*", managing, onGet(s.checkBroker)})
}

// checkBroker lets the named broker check itself for a stall and for alarms. The check fails if that broker does not answer.
func (s *healthHandlers) checkBroker(w http.ResponseWriter, r *http.Request, args []string) {
	switch name := args[0]; {
	case name == s.self():
		writeCheck(w, s.checkSelf())
	case !s.isMember(name):
		notFound(w)
	case !s.peers.forwardedTo(w, r, name):
		writeCheck(w, failed("the broker "+name+" does not answer"))
	}
}

func (s *healthHandlers) checkSelf() object {
	if err := s.broker.Ready(); apitypes.KindOf(err) == apitypes.KindStalled {
		return failed(err.Error(), "kind", apitypes.KindStalled)
	}
	return s.checkLocalAlarms(nil)
}

func (s *healthHandlers) checkReady([]string) object {
	if err := s.broker.Ready(); err != nil {
		return failed(err.Error(), "kind", apitypes.KindOf(err))
	}
	return nil
}

// object is a JSON object.
type object = map[string]any

// failed builds the result of a failed check. The arguments after the reason are key/value pairs
// with details. A check that passes returns nil, or an object without the key "reason".
func failed(reason string, more ...any) object {
	answer := object{"reason": reason}
	for pair := range slices.Chunk(more, 2) {
		answer[pair[0].(string)] = pair[1]
	}
	return answer
}

// wrongParameter builds the result of a check with invalid parameters. Such a result says nothing
// about the broker's health.
func wrongParameter(reason string) object { return object{"error": reason} }

func writeCheck(w http.ResponseWriter, answer object) {
	if reason, wrong := answer["error"].(string); wrong {
		badRequest(w, reason)
		return
	}
	if answer == nil {
		answer = object{}
	}
	answer["status"] = "ok"
	if answer["reason"] != nil {
		answer["status"] = "failed"
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	writeJSON(w, answer)
}

func (s *healthHandlers) checkAlarms(brokers []apitypes.Broker) object {
	alarms := []object{}
	for _, b := range brokers {
		if sitsOut(b) && b.Name != s.self() { // A load balancer's probe must not fail at the well brokers.
			continue
		}
		for _, kind := range b.Alarm.Kinds() {
			alarms = append(alarms, object{"node": b.Name, "resource": kind})
		}
	}
	if len(alarms) == 0 {
		return nil
	}
	return failed("There are alarms in effect in the cluster", "alarms", alarms, "kind", amqp.KindAlarm)
}

func (s *healthHandlers) checkLocalAlarms([]string) object {
	name := s.self()
	return s.checkAlarms(slices.DeleteFunc(s.brokers(), func(b apitypes.Broker) bool { return b.Name != name }))
}

func (s *healthHandlers) checkPort(args []string) object {
	wanted, err := strconv.Atoi(args[0])
	ports := views(s.source.Node().Listeners, func(l *apitypes.Listener) int { return l.Port })
	if err != nil {
		return wrongParameter("the port must be a number")
	}
	if !slices.Contains(ports, wanted) {
		return failed("No active listener", "missing", wanted, "ports", ports)
	}
	return object{"port": wanted}
}

// checkProtocol passes if each protocol in a comma-separated list has a listener. It accepts
// RabbitMQ's aliases.
func (s *healthHandlers) checkProtocol(args []string) object {
	protocols := views(s.source.Node().Listeners, func(l *apitypes.Listener) string { return l.Protocol })
	wanted := strings.Split(args[0], ",")
	missing := slices.DeleteFunc(slices.Clone(wanted), func(name string) bool {
		return slices.Contains(protocols, protocolconf.FindListener(name).Name)
	})
	if len(missing) > 0 {
		return failed("No active listener", "missing", strings.Join(missing, ","), "protocols", protocols)
	}
	return object{"protocol": protocolconf.FindListener(wanted[0]).Name, "protocols": protocols} // RabbitMQ 3 has the first field, and 4.2 the second.
}

func (s *healthHandlers) checkCertificates(args []string) object {
	number, err := strconv.Atoi(args[0])
	days := map[string]int{"day": 1, "week": 7, "month": 30, "year": 365}[strings.TrimSuffix(strings.ToLower(args[1]), "s")]
	if err != nil || number < 0 || days == 0 {
		return wrongParameter("want a number and a unit: days, weeks, months or years")
	}
	ends := s.source.Node().CertificateEnds
	if ends.IsZero() || ends.After(time.Now().AddDate(0, 0, number*days)) {
		return nil
	}
	return failed("Certificates expiring", "expired", []object{{"expires_on": ends.UTC().Format(time.DateTime)}})
}

func (s *healthHandlers) checkConnections([]string) object {
	open, limit := s.source.Totals(nil).Connections, s.source.Node().SocketsTotal
	if limit > 0 && open >= limit {
		return failed("node connection limit is reached", "connections", open, "limit", limit)
	}
	return object{"connections": open, "limit": limit}
}

// checkCritical fails if any group would lose its majority without this broker.
func (s *healthHandlers) checkCritical([]string) object {
	name, up := s.self(), map[string]bool{}
	for _, b := range s.brokers() {
		up[b.Name] = b.Running && keepsUp(b)
	}
	if len(up) < 2 {
		return nil // The check does not apply to a standalone broker.
	}
	groups := []object{}
	for _, g := range s.groups() {
		others := 0
		for _, member := range g.Members {
			if member != name && up[member] {
				others++
			}
		}
		if slices.Contains(g.Members, name) && others <= len(g.Members)/2 {
			groups = append(groups, object{"name": "group " + strconv.FormatUint(uint64(g.ID), 10), "members": g.Members})
		}
	}
	if len(groups) == 0 {
		return nil
	}
	return failed("There are quorum queues that would lose their quorum if the target node is shut down", "queues", groups)
}

// checkSize fails while any broker of the cluster is down.
func (s *healthHandlers) checkSize([]string) object {
	away := []string{}
	for _, b := range s.brokers() {
		if !b.Running {
			away = append(away, b.Name)
		}
	}
	if len(away) == 0 {
		return nil
	}
	return failed("There are brokers that can't be reached", "nodes", away)
}

// checkInitialSync fails while this broker has a replica that can't vote yet. RabbitMQ has only a command for this.
func (s *healthHandlers) checkInitialSync([]string) object {
	if err := s.control.CheckNewReplicas(); err != nil {
		return failed(err.Error())
	}
	return nil
}

// checkLeaders fails if any group has no leader. It ignores the requested vhost and pattern,
// because any group may hold matching queues.
func (s *healthHandlers) checkLeaders([]string) object {
	groups := []object{}
	for _, g := range s.groups() {
		if g.Leader == "" {
			groups = append(groups, object{"name": "group " + strconv.FormatUint(uint64(g.ID), 10)})
		}
	}
	if len(groups) == 0 {
		return nil
	}
	return failed("There are quorum queues without an elected leader", "queues", groups)
}

// aliveQueue carries the test message of the aliveness check. RabbitMQ uses the same name, and also
// leaves the queue in place.
const aliveQueue = "aliveness-test"

func (s *healthHandlers) alive(w http.ResponseWriter, r *http.Request, args []string) {
	if s.asClient(w, r, args[0], func(c *inprocess.Client) error {
		if err := c.DeclareQueue(declare.QueueSpec{Name: aliveQueue, Durable: true}); err != nil {
			return err
		}
		stored, err := c.Publish("", aliveQueue, amqp.Properties{}, []byte("test"))
		if err != nil && !errors.Is(err, inprocess.ErrNotConfirmed) {
			return err
		}
		if !stored {
			return amqp.InternalError("the test message was not confirmed")
		}
		_, err = c.Get(aliveQueue, true)
		return err
	}) {
		writeCheck(w, nil)
	}
}
