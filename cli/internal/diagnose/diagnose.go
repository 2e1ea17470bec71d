// Package diagnose finds the cause of a command's failure. A command sees only a symptom, such as a
// timeout. After the failure, this package asks the brokers, and puts the cause first in the error.
// The exit code stays, and so does the whole error if no cause is found.
package diagnose

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// searchTime bounds each search for a cause.
const searchTime = 2 * time.Second

// Cause is the reason for a failure.
type Cause struct {
	Text, Hint string
	// replaces is set if the symptom would only mislead.
	replaces bool
}

// Wrap makes the commands and their subcommands explain their failures. It returns its argument.
func Wrap(commands []*cli.Command) []*cli.Command {
	for _, command := range commands {
		Wrap(command.Subcommands)
		if do := command.Action; do != nil {
			command.Action = func(c *cli.Context) error { return withSameBroker(c, explain(c, do(c))) }
		}
	}
	return commands
}

func explain(c *cli.Context, err error) error {
	brokers := brokerurl.InUse(c)
	if err == nil || brokers == nil || c.Context.Err() != nil || errors.Is(err, exit.ErrSilent) {
		return err
	}
	f := exit.Classify(err)
	cause := search(c, brokers, f, err)
	if cause == nil {
		return err
	}
	told := &exit.Error{Code: f.Code, Err: fmt.Errorf("%s\n%w", cause.Text, f.Err), Hint: cause.Hint}
	switch {
	case cause.replaces:
		told.Err = errors.New(cause.Text)
		return told
	case strings.Contains(f.Error(), cause.Text): // The broker has already said it.
		told.Err = f.Err
	}
	if f.Hint != "" && f.Code != exit.Connect && !f.Guesses {
		told.Hint += "\nhint: " + f.Hint
	}
	return told
}

// search looks for the causes that fit a failure. It returns nil if it finds none.
func search(c *cli.Context, brokers *brokerurl.List, f *exit.Error, err error) *Cause {
	switch {
	case f.Code == exit.Connect:
		if cause := wrongScheme(c.Context, brokers); cause != nil {
			return cause
		}
		return OfCluster(c)
	case f.Code == exit.Usage && apitypes.KindOf(err) == api.KindNoErrorObject: // A TLS listener answers plain HTTP so.
		return wrongScheme(c.Context, brokers)
	case f.Code == exit.NotFound && brokerurl.ProtocolOf(c.Command) == brokerurl.HTTP:
		return missingVhost(c, brokers)
	case f.Code == exit.Timeout, errors.Is(err, exit.ErrNacked), exit.ReplyOf(err).Code == amqp091.InternalError:
		return OfCluster(c)
	}
	return nil
}

// bounded returns the context of one search.
func bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, searchTime)
}
