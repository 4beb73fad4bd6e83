// Package observe reads and waits for what agents report: devices, attachments, members, problems and output.
package observe
