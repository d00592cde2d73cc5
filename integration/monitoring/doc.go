// Package monitoring tests metrics with Prometheus, logs with rsyslog, and the dashboard in a browser.
//
// TestDashboard drives the page in Chromium with playwright-core, runs vi, less and top in its terminal, and checks its
// views with axe-core. The steps are in testdata/browser, and scripts/tools.sh installs the tools. With
// SCREENSHOTS=DIRECTORY it saves pictures of the terminal, and of views at several widths. rclone serves its backup.
//
// To take the README's picture again, preferably on an idle machine:
//
//	make engine && go test ./integration/monitoring -run TestDashboard -args -picture docs/dashboard.png
package monitoring
