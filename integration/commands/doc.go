// Package commands tests the command line with real nodes: stacks, secret drivers, and what users do wrong.
package commands
