// Package volumes tests that tasks find their data: local volumes, cluster volumes, a database.
package volumes
