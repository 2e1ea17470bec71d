package serve

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/rabbitconf"
)

// readRabbitMQ reads the configuration that --rabbitmq-config names, and uses it to set the flags that
// are still unset. It returns the settings that have no effect, or an error if any of those settings
// is about security.
func readRabbitMQ(c *cli.Context, from origins) ([]rabbitconf.Left, error) {
	dir := c.String("rabbitmq-config")
	if dir == "" {
		return nil, nil
	}
	given := map[string]string{}
	for _, name := range configKeys(c) {
		if c.IsSet(name) {
			given[name] = fmt.Sprint(c.Value(name))
		}
	}
	translation, err := translateDirectory(dir, given)
	if err != nil {
		return nil, err
	}
	var risky, errs []error
	for _, l := range translation.Left {
		if l.Loss == rabbitconf.Risky {
			risky = append(risky, errors.New(lossText(l)))
		}
	}
	if len(risky) > 0 {
		return nil, exit.Errorf(exit.Usage, "correct these settings; if you remove them, the broker is less secure than RabbitMQ", "%w", errors.Join(risky...))
	}
	for _, f := range translation.Flags {
		if err := c.Set(f.Name, f.Value); err != nil {
			errs = append(errs, exit.Usagef("%s: %w", f.From.Label(), cmdline.ValueError(c.Command, f.Name, err)))
		} else if f.From.Place() != "" {
			from.add(f.Name, f.Value, f.From.Label())
		}
	}
	return translation.Left, exit.Join(errs...)
}

// rabbitMQNode returns the node's name in RabbitMQ's configuration, or "". RabbitMQ's tools read the same name,
// and must find the broker even if --name has overridden it.
func rabbitMQNode(c *cli.Context) string {
	dir := c.String("rabbitmq-config")
	if dir == "" {
		return ""
	}
	name, _ := rabbitconf.NodeName(dir) // readRabbitMQ reports the error.
	return name.Value
}

func translateDirectory(dir string, given map[string]string) (rabbitconf.Translation, error) {
	translation, err := rabbitconf.TranslateDirectory(dir, given)
	if err != nil {
		return translation, exit.Usagef("RabbitMQ's configuration: %w", err)
	}
	return translation, nil
}

// logLeft logs each of RabbitMQ's settings that has no effect.
func logLeft(logger *slog.Logger, left []rabbitconf.Left) {
	for _, l := range left {
		level := slog.LevelInfo
		if l.Loss == rabbitconf.Notable {
			level = slog.LevelWarn
		}
		logger.Log(context.Background(), level, "a setting of RabbitMQ is not applied as written", "setting", l.Label(), "why", l.Why)
	}
}
