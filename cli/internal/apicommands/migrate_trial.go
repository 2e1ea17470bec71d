package apicommands

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
)

// withTrialBroker calls fn with the command pointed at an empty broker that runs in this process. So a dry run
// needs no cluster, and its report still comes from the code that would migrate. The broker listens
// on loopback only, and its one user has a random password. Its data is removed afterwards.
func withTrialBroker(c *cli.Context, fn func() error) (err error) {
	data, err := os.MkdirTemp("", "mirrormq-dry-run-")
	if err != nil {
		return fmt.Errorf("the dry run needs a temporary directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(data)) }()
	// The old broker has no user of this name, so the report shows no conflict with the administrator.
	user, password := "dry-run-"+rand.Text(), rand.Text()
	b, err := broker.Start(c.Context, broker.Config{
		Name: "dry-run", Data: data, AMQP: "-", HTTP: "127.0.0.1:0", Fsync: "never", DiskFreeLimit: 1,
		AdminUser: user, AdminPassword: password,
	})
	if err != nil {
		return fmt.Errorf("start a temporary broker for the dry run: %w", err)
	}
	defer func() { err = errors.Join(err, b.Stop(context.WithoutCancel(c.Context))) }()
	if err := useAPIs(c, "the dry run", "http://"+user+":"+password+"@"+b.HTTPAddr().String()); err != nil {
		return err
	}
	return fn()
}
