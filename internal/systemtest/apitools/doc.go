// Package apitools checks that RabbitMQ's management tools work with MirrorMQ. It covers two tools:
// the Terraform provider, and RabbitMQ's Go client for the management API. The script "run" builds
// that client's test suite. This package is a separate module, so that the broker does not depend
// on the tools.
package apitools

import _ "github.com/michaelklishin/rabbit-hole/v3" // for its tests
