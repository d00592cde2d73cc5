// Package monitoring tests metrics with Prometheus, and the dashboard in a browser.
package monitoring
