// Package membership tests brokers that join a cluster, are drained, or are removed.
package membership

import (
	"os"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(bt.Run(m)) }
