package apicommands

import "github.com/urfave/cli/v2"

// StreamCommand returns the command "stream".
func StreamCommand() *cli.Command {
	return noun("stream", "see how far the readers of streams have come, and manage streams", streamReadersCommand())
}
