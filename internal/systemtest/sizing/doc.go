// Package sizing holds real brokers to the bounds of docs/operating/sizing.md, and measures that page's figures.
// `make suite NAME=sizing` checks the bounds, and `make measure NAME=sizing` adds the large cases and RabbitMQ.
package sizing
