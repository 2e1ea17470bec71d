package amqpcommands_test

import (
	"testing"

	"github.com/mirrormq/mirrormq/cli/command"
	"github.com/mirrormq/mirrormq/cli/internal/clitest"
)

func TestMain(m *testing.M) { clitest.Main(m, command.Main, command.Run) }
