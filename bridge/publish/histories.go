package publish

import "github.com/serialspan/serialspan/bridge/publish/internal/device"

// HistoryFiles stores the data received from devices that have profile.Rule.KeepHistory; see Config.Histories.
type HistoryFiles = device.HistoryFiles

// HistoryFile is the open file of one device.
type HistoryFile = device.HistoryFile

// HistorySource supplies the content of a HistoryFile.
type HistorySource = device.HistorySource
