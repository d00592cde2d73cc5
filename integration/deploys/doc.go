// Package deploys tests that a deploy is one unit: updates under load with default settings, hooks that gate a stack,
// its history and rollback, and one-off commands.
package deploys
