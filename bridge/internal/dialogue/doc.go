// Package dialogue follows the writes of one program and the responses of its device, if the device has neither an
// assist nor a protocol. It keeps a poller in step with its responses, and decides whether the program has lost
// something. Package bridge/internal/dialogue/habit classifies the writes for both.
//
// # Staying in step
//
// A program that never flushes its input takes a late response for the response to its next request, and stays one
// behind. Two rules prevent that for requests with a known syntax:
//
//   - The program has sent its next request (abandoned.go). The response to the earlier one is discarded. While that
//     one is delayed, the next poll is held back, and a newer write replaces it.
//   - The program has sent nothing since, but may have stopped waiting (handover.go). A response that the link has
//     delayed is handed over only if the program is seen or known to wait for it.
//
// A slow device on a working link is left alone, as a cable would leave it.
//
// # Losses
//
// A program has lost something if a write of class Command has not reached the device, if it never asks again for an
// unanswered request, or if a gap may have undone what it set up (ledger.go). So has a job that another program has
// interrupted (job.go), or whose printer may have lost power (printer.go). Stakes tells package lifecycle whether the
// program may keep its port after the hold time.
//
// # Goroutines
//
// A Dialogue has one timer. It takes the locks of its link, its Habit and its Input, and calls the methods of its
// Port without holding its own mutex.
package dialogue
