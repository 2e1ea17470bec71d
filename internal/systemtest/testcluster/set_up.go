package testcluster

import (
	"context"
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// SetUp starts a test's first brokers, with testsupport.SetUp. By default, they run the program under test in a
// temporary directory. They are killed when the test ends, and Cluster.Problems then fail it.
func SetUp(t *testing.T, config Config) (c *Cluster) {
	t.Helper()
	if config.Binary == "" {
		config.Binary = systemtest.Binary(t)
	}
	if config.Dir == "" {
		config.Dir = t.TempDir()
	}
	testsupport.SetUp(t, 2*wait.Patience, func(ctx context.Context) (err error) {
		c, err = Start(ctx, config)
		return err
	})
	t.Cleanup(func() {
		c.Close()
		for _, problem := range c.Problems() {
			t.Error(problem)
		}
		if t.Failed() {
			for _, b := range c.Brokers {
				t.Logf("the last output of %s:\n%s", b.Name, b.Tail(3000))
			}
			t.Logf("the timeline:\n%s", c.Timeline)
		}
	})
	return c
}
