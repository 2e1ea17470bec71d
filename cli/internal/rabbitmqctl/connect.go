package rabbitmqctl

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/localaccess"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// startPoll is the retry interval while a command waits for the broker to start.
const startPoll = 100 * time.Millisecond

// connect finds the broker through MIRRORMQ_API, or else through this machine's data directory. It refuses
// another broker than the user has chosen. If the last argument is true, connect waits for the local broker to start.
func (x *ctl) connect(ctx context.Context, waits bool) error {
	if list := os.Getenv(brokerurl.APIVariable); list != "" {
		x.node = chooseNode(x.options["node"]).orInherited()
		if err := x.connectToAny(ctx, strings.Split(list, ",")); err != nil {
			return err
		}
		return x.checkVariables(ctx)
	}
	for {
		access, err := localAccess()
		if err == nil {
			err = x.connectToLocal(ctx, access)
			if !errors.Is(err, errNoBroker) {
				return err
			}
		}
		if !waits || base.Sleep(ctx, startPoll) != nil {
			return err
		}
	}
}

// checkVariables returns an error if mirrormq's own commands would reach another cluster than this tool.
func (x *ctl) checkVariables(ctx context.Context) error {
	if x.isNamedByOption() {
		return nil
	}
	if err := brokerurl.CheckVariables(ctx); err != nil {
		return errors.Join(errOtherBroker, fail(exitUnavailable, "%v: unset one of the variables, or choose the broker with --node %s", err, x.broker))
	}
	return nil
}

// isNamedByOption reports whether --node names the connected broker. An option overrides a variable.
func (x *ctl) isNamedByOption() bool { return x.node.source == nodeOption && x.node.names(x.broker) }

// connectToLocal connects to the broker that has written the access file.
func (x *ctl) connectToLocal(ctx context.Context, access *localaccess.Access) (err error) {
	x.close()
	x.broker, x.pid = access.Broker, access.PID
	if access.API == "" {
		return fail(exitUnavailable, "%s serves HTTP only over TLS or not at all: set MIRRORMQ_API to its URL, with user and password", access.Broker)
	}
	if x.api, err = api.New(access.API); err != nil {
		return err
	}
	x.api.UseAccess(access)
	refusal := x.checkLocal(ctx, access)
	switch {
	case refusal == nil:
		return nil
	case !x.answers(ctx) && ctx.Err() == nil: // A crash has left the file, and the next broker may have another name.
		return errors.Join(errNoBroker, refusal)
	}
	return errors.Join(errOtherBroker, refusal)
}

// checkLocal returns an error if the user has chosen another broker than the local one.
func (x *ctl) checkLocal(ctx context.Context, access *localaccess.Access) (err error) {
	if x.node, err = chooseLocalNode(x.options["node"]); err != nil {
		return err
	}
	switch {
	case x.node.name != access.Node && !x.node.allows(x.broker, true):
		return x.refuseNode("the broker on this machine")
	case x.isNamedByOption():
		return nil
	case brokerurl.LeadsElsewhere(ctx, brokerurl.URLVariable, access.API):
		return fail(exitUnavailable, "MIRRORMQ_URL does not lead to the cluster of %s, the broker on this machine: "+
			"set MIRRORMQ_API to the URL of the other broker's API, or choose this one with --node %[1]s", x.broker)
	}
	return nil
}

// refuseNode returns the error for a chosen node that is not the connected broker.
func (x *ctl) refuseNode(connected string) error {
	return fail(exitUnavailable, "unable to perform an operation on node '%s': %s names it, but %s is %s. To act on that broker and its cluster, give --node %[4]s",
		x.node.name, x.node.source, connected, x.broker)
}

// answerTime is how long one of several brokers may take to answer before the next one is asked.
const answerTime = 5 * time.Second

// connectToAny chooses the first broker that responds and is the chosen node. If none does, it chooses
// the last broker, and the command reports that broker's error. The command itself is never
// retried, because it may have taken effect.
func (x *ctl) connectToAny(ctx context.Context, addresses []string) error {
	for i, address := range addresses {
		a, err := api.New(address)
		if err != nil {
			return err
		}
		deadline, _ := ctx.Deadline() // Every command has a deadline.
		wait := time.Until(deadline)
		if left := len(addresses) - i; left > 1 {
			wait = min(answerTime, wait/time.Duration(left))
		}
		asking, cancel := context.WithTimeout(ctx, wait)
		var o apitypes.Overview
		err = a.Get(asking, "overview?own=true", &o)
		cancel()
		a.Close()
		x.api, x.broker = a, cmp.Or(o.Node, a.Host())
		if (err == nil || exit.Classify(err).Code == exit.Refused) && x.node.allows(x.broker, false) {
			break
		}
	}
	if !x.node.allows(x.broker, false) {
		return errors.Join(errOtherBroker, x.refuseNode("the broker at MIRRORMQ_API"))
	}
	return nil
}

// errOtherBroker is returned when the broker that the tool can reach may not be the one that the user has chosen.
var errOtherBroker = errors.New("another broker")

// errNoBroker is returned when no broker runs with the data directory.
var errNoBroker = errors.New("no broker")

// localAccess reads the local broker's address and token from its data directory.
func localAccess() (*localaccess.Access, error) {
	data := api.LocalData()
	access, err := localaccess.Read(data)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, errors.Join(errNoBroker, fail(exitUnavailable, "there is no broker in %s: set MIRRORMQ_DATA to the broker's data directory, or MIRRORMQ_API to the URL of its API", data))
	case errors.Is(err, fs.ErrPermission):
		return nil, fail(exitUnavailable, "Only root or the user who runs the broker can manage it: %v", err)
	}
	return access, err
}

// close closes the idle connections to the broker.
func (x *ctl) close() {
	if x.api != nil {
		x.api.Close()
	}
}
