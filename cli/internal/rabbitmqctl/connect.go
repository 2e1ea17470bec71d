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
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/localaccess"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// startPoll is the retry interval while a command waits for the broker to start.
const startPoll = 100 * time.Millisecond

// connect finds the broker through MIRRORMQ_API, or else through this machine's data directory. If
// the last argument is true, connect waits for the local broker to start.
func (x *ctl) connect(ctx context.Context, waits bool) error {
	if list := os.Getenv("MIRRORMQ_API"); list != "" {
		return x.connectToAny(ctx, strings.Split(list, ","))
	}
	for {
		access, err := localAccess()
		if err == nil {
			x.close()
			x.broker, x.pid = access.Broker, access.PID
			if access.API == "" {
				return fail(exitUnavailable, "%s serves HTTP only over TLS or not at all: set MIRRORMQ_API to its URL, with user and password", access.Broker)
			}
			if x.api, err = api.New(access.API); err == nil {
				x.api.UseAccess(access)
				return x.checkNode()
			}
		}
		if !waits || base.Sleep(ctx, startPoll) != nil {
			return err
		}
	}
}

// answerTime is how long one of several brokers may take to answer before the next one is asked.
const answerTime = 5 * time.Second

// connectToAny chooses the first broker that responds and matches --node. If none does, it chooses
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
		if (err == nil || exit.Classify(err).Code == exit.Refused) && x.checkNode() == nil {
			break
		}
	}
	return x.checkNode()
}

// checkNode returns an error if --node is not the name of the connected broker. It also accepts
// RabbitMQ's default node name, rabbit@HOST.
func (x *ctl) checkNode() error {
	node := x.options["node"]
	name, host, _ := strings.Cut(node, "@")
	if node == "" || x.isNamed() || (name == "rabbit" && (host == "" || host == "localhost" || host == hostName())) {
		return nil
	}
	return fail(exitUnavailable, "unable to perform an operation on node '%s': the broker on this machine is %s, and it manages the whole cluster", node, x.broker)
}

// isNamed reports whether the value of --node is the connected broker's name, or has that name before
// or after an "@".
func (x *ctl) isNamed() bool {
	node := x.options["node"]
	name, host, _ := strings.Cut(node, "@")
	return node != "" && (node == x.broker || name == x.broker || host == x.broker)
}

func hostName() string {
	name, _ := os.Hostname() // On an error the name is empty, so it matches no other host.
	short, _, _ := strings.Cut(name, ".")
	return short
}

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
