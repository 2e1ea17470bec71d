package httpserver

import (
	"context"
	"net/http"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/inprocess"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// dryRunHandlers says what a request would discard, and changes nothing. A dry run has the request's method and body,
// and its path behind dryRunPrefix. A query parameter was turned down: RabbitMQ and older brokers would ignore it, and
// make the change.
//
// A dry run refuses what the request would refuse. So if the request runs as a client, the dry run asks that client's checks.
type dryRunHandlers struct {
	*local
	source        DryRuns
	messages      Messages
	peers         *peers
	declareAPI    *declareHandlers
	definitionAPI *definitionHandlers
	overrideAPI   *overrideHandlers
	vhostAPI      *vhostHandlers
}

// DryRuns tells what changes would do.
type DryRuns interface {
	// DryRun tells the losses and the results of the topology's ops. It calls examine for each broker that must look at
	// messages. That function returns the result of the broker's Examine, or nil.
	DryRun(ops []byte, examine func(leader string, list []backlog.Limits) []backlog.Excess) (apitypes.DryRun, []topology.OpResult, error)
	// Examine calls backlog.Store.Examine, or returns nil.
	Examine(context.Context, []backlog.Limits) []backlog.Excess
	// PlanImport is like Source.Import, but returns the ops instead of submitting them.
	PlanImport(ctx context.Context, d *definitions.File, by string) (apitypes.Imported, []byte, error)
}

const (
	dryRunPrefix = "dry-run/"
	// excessPath is the path at which a broker examines its queues for another broker's dry run.
	excessPath = "queue-excess"
)

// opsOf returns the ops that a request would submit. If the request is invalid, it answers it, and returns nil.
type opsOf func(w http.ResponseWriter, r *http.Request, args []string) []byte

func (s *dryRunHandlers) dryRunRoutes(withLimits bool) []route {
	type methods = map[string]handler
	limited := s.limiters.dryRuns.limitAPI
	of := func(ops opsOf) handler { return limited(s.answering(ops)) }
	policy := func(operator bool) methods {
		return methods{http.MethodPut: of(s.putPolicy(operator)), http.MethodDelete: of(s.deletePolicy(operator))}
	}
	topics := methods{http.MethodPut: of(putTopicPermissionOps), http.MethodDelete: of(deleteTopicPermissionOps)}
	move := followingQueue(s.move)
	if withLimits { // Another broker forwards a move to the queue's leader.
		move = s.limiters.browses.limitAPI(move)
	}
	routes := []route{
		{"policies/*/*", policymaking, policy(false)},
		{"operator-policies/*/*", administrating, policy(true)},
		{"queues/*/*", managing, onDelete(of(s.deleteQueue))},
		{"queues/*/*/contents", managing, onDelete(limited(s.purge))},
		{"queues/*/*/overrides", administrating, methods{http.MethodPatch: of(s.override)}},
		{"exchanges/*/*", managing, onDelete(of(s.deleteExchange))},
		{"bindings/*/e/*/q/*/*", managing, onDelete(of(s.unbind(false)))},
		{"bindings/*/e/*/e/*/*", managing, onDelete(of(s.unbind(true)))},
		{"vhosts/*", administrating, onDelete(of(s.deleteVhost))},
		{"permissions/*/*", administrating, methods{http.MethodPut: of(putPermissionOps)}},
		{"topic-permissions/*/*", administrating, topics},
		{"topic-permissions/*/*/*", administrating, topics},
		{"definitions", administrating, onPost(limited(s.importDefinitions))},
		{"definitions/*", administrating, onPost(limited(s.importDefinitions))},
		{"moves/*/*", managing, methods{http.MethodPut: move}},
	}
	for i := range routes {
		routes[i].path = dryRunPrefix + routes[i].path
	}
	return append(routes,
		route{"policies/*/*/losses", policymaking, onPost(limited(s.policyLosses(false)))},
		route{"operator-policies/*/*/losses", administrating, onPost(limited(s.policyLosses(true)))})
}

// answering returns the handler that answers with the dry run of some ops. The first op decides whether it fails.
func (s *dryRunHandlers) answering(opsOf opsOf) handler {
	return func(w http.ResponseWriter, r *http.Request, args []string) {
		ops := opsOf(w, r, args)
		if ops == nil {
			return
		}
		found, results, err := s.play(w, r, ops)
		if err == nil {
			switch result := results[0]; result.Code {
			case topology.OK:
			case topology.Missing, topology.NoUser, topology.NoVhost:
				err = apitypes.ErrNotFound
			default:
				err = apitypes.Invalid("the broker would refuse this change of %q: %s", result.Name, result.Code)
			}
		}
		writeResult(w, err, found)
	}
}

// play returns the dry run of some ops.
func (s *dryRunHandlers) play(w http.ResponseWriter, r *http.Request, ops []byte) (apitypes.DryRun, []topology.OpResult, error) {
	return s.source.DryRun(ops, func(leader string, list []backlog.Limits) (found []backlog.Excess) {
		if leader == s.self() {
			return s.examine(r, list)
		}
		question := inquiry{method: http.MethodPost, path: excessPath, to: []string{leader}, body: marshal(list), time: changeTime + othersTime}
		if replies := s.peers.ask(w, r, question); len(replies) == 0 || !replies[0].decode(&found) {
			return nil
		}
		return found
	})
}

func (s *dryRunHandlers) examine(r *http.Request, list []backlog.Limits) []backlog.Excess {
	ctx, cancel := context.WithTimeout(r.Context(), changeTime)
	defer cancel()
	return s.source.Examine(ctx, list)
}

// tellExcess serves excessPath. Only brokers can ask, and they have checked that their user may see the queues.
func (s *dryRunHandlers) tellExcess(w http.ResponseWriter, r *http.Request, _ []string) {
	var list []backlog.Limits
	if decodeUpTo(w, r, maxHeadsQuestion, &list) {
		writeJSON(w, s.examine(r, list))
	}
}

// opsOrFailure returns the ops. After an error, it answers the request instead.
func opsOrFailure(w http.ResponseWriter, ops []byte, err error) []byte {
	if err != nil {
		writeFailure(w, err)
		return nil
	}
	return ops
}

// requestedPolicy reads a policy from the request. If it is invalid, it answers the request.
func (s *dryRunHandlers) requestedPolicy(w http.ResponseWriter, r *http.Request, args []string, operator bool) (p policies.Policy, ok bool) {
	if !s.checkVhost(w, r, args[0]) {
		return p, false
	}
	return policyPath{operator, args[0], args[1]}.requested(w, r)
}

func (s *dryRunHandlers) putPolicy(operator bool) opsOf {
	return func(w http.ResponseWriter, r *http.Request, args []string) []byte {
		p, ok := s.requestedPolicy(w, r, args, operator)
		if !ok {
			return nil
		}
		ops, err := policyOps(s.topology, &p)
		return opsOrFailure(w, ops, err)
	}
}

func (s *dryRunHandlers) deletePolicy(operator bool) opsOf {
	return func(w http.ResponseWriter, r *http.Request, args []string) []byte {
		if !s.checkVhost(w, r, args[0]) {
			return nil
		}
		return topology.AppendDeletePolicy(nil, args[0], args[1], operator)
	}
}

// policyLosses returns the handler of the dry run that release 0.7.0 has documented.
func (s *dryRunHandlers) policyLosses(operator bool) handler {
	return func(w http.ResponseWriter, r *http.Request, args []string) {
		p, ok := s.requestedPolicy(w, r, args, operator)
		if !ok {
			return
		}
		ops, err := topology.AppendDeletePolicy(nil, p.Vhost, p.Name, operator), error(nil)
		if len(p.Definition) > 0 { // A policy without a definition stands for its deletion.
			ops, err = policyOps(s.topology, &p)
		}
		var found apitypes.DryRun
		if err == nil {
			found, _, err = s.play(w, r, ops)
		}
		losses := []apitypes.PolicyLoss{}
		for _, l := range found.Losses {
			if dropped := l.Discarded + l.Later; dropped > 0 && l.Cause == apitypes.LossLengthLimit {
				losses = append(losses, apitypes.PolicyLoss{Queue: l.Queue, Messages: l.Messages, Dropped: dropped, Estimated: l.Estimated, DeadLetters: l.DeadLetters})
			}
		}
		writeResult(w, err, losses)
	}
}

func (s *dryRunHandlers) override(w http.ResponseWriter, r *http.Request, args []string) []byte {
	change, ok := requestedOverrides(w, r)
	if !ok {
		return nil
	}
	_, ops, err := s.overrideAPI.overridesOp(args[0], args[1], change)
	return opsOrFailure(w, ops, err)
}

// checkQueue reports whether the viewer may act on the path's queue. If not, it answers the request.
func (s *dryRunHandlers) checkQueue(w http.ResponseWriter, r *http.Request, args []string, needs users.Action) bool {
	if viewerOf(r).name == "" { // The local operator needs no permission for a queue.
		return s.checkVhost(w, r, args[0])
	}
	return s.asClient(w, r, args[0], func(c *inprocess.Client) error { return c.CheckQueue(args[1], needs) })
}

func (s *dryRunHandlers) deleteQueue(w http.ResponseWriter, r *http.Request, args []string) []byte {
	if !s.declareAPI.queueExists(w, r, args) || !s.checkQueue(w, r, args, users.Configure) {
		return nil
	}
	var refusal error
	switch q, _, _ := s.declareAPI.source.Queue(args[0], args[1]); { // If the counts are unknown, the loss says so.
	case isSet(r, "if-unused") && q.Consumers > 0:
		refusal = apitypes.WithKind(amqp.KindInUse, apitypes.Invalid("the broker would refuse to delete %q: it is in use", q.Name))
	case isSet(r, "if-empty") && q.Ready+q.Unacked+q.Delayed > 0:
		refusal = apitypes.WithKind(amqp.KindNotEmpty, apitypes.Invalid("the broker would refuse to delete %q: it is not empty", q.Name))
	}
	return opsOrFailure(w, topology.AppendDeleteQueue(nil, args[0], args[1], 0), refusal)
}

// purge needs no ops, because it changes no topology.
func (s *dryRunHandlers) purge(w http.ResponseWriter, r *http.Request, args []string) {
	if !s.checkQueue(w, r, args, users.Read) {
		return
	}
	q, _, err := s.declareAPI.source.Queue(args[0], args[1])
	if q.Type == "stream" {
		err = apitypes.WithKind(amqp.KindIsStream, apitypes.Invalid("a stream can't be purged"))
	}
	found, waiting := apitypes.NewDryRun(), q.Ready+q.Delayed
	if waiting > 0 || q.CountsUnknown {
		found.Losses = append(found.Losses, apitypes.Loss{
			Vhost: q.Vhost, Queue: q.Name, Cause: apitypes.LossPurged, Messages: waiting, Discarded: waiting, Unknown: q.CountsUnknown,
		})
	}
	writeResult(w, err, found)
}

func (s *dryRunHandlers) deleteExchange(w http.ResponseWriter, r *http.Request, args []string) []byte {
	if _, ok := s.declareAPI.exchangeAPI.shownExchange(w, r, args); !ok {
		return nil
	}
	name, ifUnused := exchangeIn(args[1]), isSet(r, "if-unused")
	if !s.asClient(w, r, args[0], func(c *inprocess.Client) error { return c.CheckExchangeDeletion(name, ifUnused) }) {
		return nil
	}
	return topology.AppendDeleteExchange(nil, args[0], name, ifUnused)
}

func (s *dryRunHandlers) unbind(toExchange bool) opsOf {
	return func(w http.ResponseWriter, r *http.Request, args []string) []byte {
		e := endsOf(args, toExchange)
		found, ok := s.declareAPI.findBinding(w, r, e)
		if !ok {
			return nil
		}
		b := e.binding(found.RoutingKey, found.Arguments)
		if !s.asClient(w, r, e.vhost, func(c *inprocess.Client) error { return c.CheckUnbind(b) }) {
			return nil
		}
		b.Vhost = e.vhost
		ops, err := topology.AppendUnbind(nil, &b)
		return opsOrFailure(w, ops, err)
	}
}

func (s *dryRunHandlers) deleteVhost(w http.ResponseWriter, _ *http.Request, args []string) []byte {
	if !s.vhostAPI.checkUnprotected(w, args[0]) {
		return nil
	}
	return topology.AppendDeleteVhost(nil, args[0])
}

func putPermissionOps(w http.ResponseWriter, r *http.Request, args []string) []byte {
	if p, ok := requestedPermission(w, r, args); ok {
		return topology.AppendPutPermission(nil, p)
	}
	return nil
}

func putTopicPermissionOps(w http.ResponseWriter, r *http.Request, args []string) []byte {
	if p, ok := requestedTopicPermission(w, r, args); ok {
		return topology.AppendPutTopicPermission(nil, p)
	}
	return nil
}

func deleteTopicPermissionOps(_ http.ResponseWriter, _ *http.Request, args []string) []byte {
	if len(args) > 2 {
		return topology.AppendDeleteTopicPermission(nil, args[1], args[0], args[2], false)
	}
	return topology.AppendDeleteTopicPermission(nil, args[1], args[0], "", true)
}

func (s *dryRunHandlers) importDefinitions(w http.ResponseWriter, r *http.Request, args []string) {
	d := s.definitionAPI.requestedDefinitions(w, r, args)
	if d == nil {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), importTime)
	defer cancel()
	planned, ops, err := s.source.PlanImport(ctx, d, viewerOf(r).topologyName())
	var found apitypes.DryRun
	if err == nil {
		found, _, err = s.play(w, r, ops)
	}
	found.Import = &planned
	writeResult(w, err, found)
}

func (s *dryRunHandlers) move(w http.ResponseWriter, r *http.Request, args []string) {
	body, move, ok := requestedMove(w, r, args[0])
	if !ok || !s.checkVhost(w, r, args[0]) || s.peers.forwardedToLeader(w, r, []string{args[0], body.Queue}, marshal(body)) {
		return
	}
	found, err := s.messages.ForecastMove(r.Context(), move)
	writeResult(w, err, found)
}
