// Package clusters tests clusters whose brokers stop, restart or are lost.
package clusters

import (
	"os"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(bt.Run(m)) }
