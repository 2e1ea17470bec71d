package apicommands

import "github.com/urfave/cli/v2"

// StreamCommand returns the command "stream".
func StreamCommand() *cli.Command {
	verbs := append([]*cli.Command{streamReadersCommand()}, offsetCommands()...)
	return noun("stream", "see how far the readers of streams have come, and manage streams", verbs...)
}
