// Package management tests the HTTP API: users, definitions, messages, backups and metrics.
package management

import (
	"os"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(bt.Run(m)) }
