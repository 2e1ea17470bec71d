package api

import (
	"context"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/base"
)

const (
	// UnreachableTime is how long a command keeps asking while no broker responds.
	UnreachableTime = 15 * time.Second
	// BatchTime is the timeout of one request for a queue's messages. It is long enough for a queue to have no leader
	// for several seconds.
	BatchTime = 40 * time.Second
	// repeatPause is the pause before CallPatiently repeats a request.
	repeatPause = 500 * time.Millisecond
)

// CallPatiently is like Call. If a queue has no leader or no broker responds, it repeats the request for up to
// UnreachableTime, unless --timeout has passed since begun.
func CallPatiently(c *cli.Context, begun time.Time, method, path string, body, answer any) error {
	return repeat(c, begun, BatchTime, func(ctx context.Context, a *Client) error { return a.Do(ctx, method, path, body, answer) })
}

// GetPatiently is like CallPatiently, for a request that a healthy broker answers quickly.
func GetPatiently(c *cli.Context, path string, answer any) error {
	return repeat(c, time.Now(), DefaultTimeout, func(ctx context.Context, a *Client) error { return a.Get(ctx, path, answer) })
}

// repeat gives each attempt the timeout. An attempt may use that up at a broker that has frozen, so UnreachableTime
// begins only after the first.
func repeat(c *cli.Context, begun time.Time, timeout time.Duration, attempt func(context.Context, *Client) error) error {
	ctx, cancel := context.WithDeadline(c.Context, begun.Add(c.Duration("timeout")))
	defer cancel()
	err := WithTimeout(c, timeout, attempt)
	for failed := time.Now(); exit.HasCode(err, exit.Connect, exit.Timeout); {
		if time.Since(failed) > UnreachableTime || base.Sleep(ctx, repeatPause) != nil {
			break
		}
		err = WithTimeout(c, timeout, attempt)
	}
	return err
}
