// Package queues tests the rules of queues: dead letters, expiry, limits, priorities and producers.
package queues

import (
	"os"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(bt.Run(m)) }
