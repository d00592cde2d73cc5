// Package recovery tests lost managers and failing disks, with the commands of docs/recovery.md.
package recovery
