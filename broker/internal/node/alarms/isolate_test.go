package alarms

import _ "github.com/mirrormq/mirrormq/internal/testsupport/isolate" // No test may depend on the machine.
