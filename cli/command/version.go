package command

import (
	"fmt"
	"runtime"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

func versionCommand() *cli.Command {
	return &cli.Command{
		Name:  "version",
		Usage: "print the version",
		Description: `Examples:
   mirrormq version`,
		Flags: []cli.Flag{&cli.BoolFlag{Name: "json", Usage: "print the version as JSON"}},
		Action: func(c *cli.Context) error {
			if c.Bool("json") {
				return ui.PrintJSON(c.App.Writer, map[string]string{"version": broker.BuildVersion, "revision": broker.Revision, "go": runtime.Version()})
			}
			text := "mirrormq " + broker.BuildVersion
			if broker.Revision != "" {
				text += " (" + broker.Revision + ")"
			}
			_, err := fmt.Fprintln(c.App.Writer, text, runtime.Version(), runtime.GOOS+"/"+runtime.GOARCH)
			return err
		},
	}
}
