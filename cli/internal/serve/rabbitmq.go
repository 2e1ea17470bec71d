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
// are still unset. It records the settings that have no effect, and returns an error if any of those
// is about security.
func (f *configFile) readRabbitMQ(c *cli.Context) error {
	dir := c.String("rabbitmq-config")
	if dir == "" {
		return nil
	}
	given := map[string]string{}
	for _, name := range configKeys(c) {
		if c.IsSet(name) {
			given[name] = fmt.Sprint(c.Value(name))
		}
	}
	node, err := rabbitconf.ReadDirectory(dir, given)
	if err != nil {
		return unreadableRabbitMQ(err)
	}
	translation, err := translateSafely(node)
	if err != nil {
		return err
	}
	var errs []error
	for _, flag := range translation.Flags {
		if err := c.Set(flag.Name, flag.Value); err != nil {
			errs = append(errs, exit.Usagef("%s: %w", flag.From.Label(), cmdline.ValueError(c.Command, flag.Name, err)))
		} else if flag.From.Place() != "" {
			f.origins.add(flag.Name, flag.Value, flag.From.Label())
		}
	}
	f.left = translation.Left
	f.plugins = &plugins{node: node, given: given, leftAtStart: translation.Left}
	return exit.Join(errs...)
}

// translateSafely returns an error if the broker would be less secure than RabbitMQ.
func translateSafely(node *rabbitconf.Node) (rabbitconf.Translation, error) {
	translation, err := node.Translate()
	if err != nil {
		return translation, unreadableRabbitMQ(err)
	}
	var risky []error
	for _, l := range translation.Left {
		if l.Loss == rabbitconf.Risky {
			risky = append(risky, errors.New(lossText(l)))
		}
	}
	if len(risky) > 0 {
		return translation, exit.Errorf(exit.Usage, "correct these settings; if you remove them, the broker is less secure than RabbitMQ", "%w", errors.Join(risky...))
	}
	return translation, nil
}

func unreadableRabbitMQ(err error) error { return exit.Usagef("RabbitMQ's configuration: %w", err) }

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
		return translation, unreadableRabbitMQ(err)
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
