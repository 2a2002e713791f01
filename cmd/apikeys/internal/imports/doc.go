// SPDX-License-Identifier: MPL-2.0

// Package imports reads customers and their keys from the files that people have: tables as
// spreadsheets save them, JSON, and exports of API gateways.
//
// Open finds out what kind of file it is and compares its rows with each other. File.Rows
// then reads the rows one by one, in bounded memory. A Row is ready for the engine's
// import, or has a Fault that says what is wrong with it and how to correct it. The rows
// after a bad one are still read. No Fault has a key in it.
//
// Begin with read.go. text.go converts any file to UTF-8. table.go, document.go and yaml.go
// read the different forms, and cells.go removes what protects a cell from spreadsheets.
// profiles.go, kong.go and kubernetes.go say how the exports of known systems are read. In
// other files, columns.go finds columns by the names in words.go, nested.go finds keys within
// a customer, and hint.go says what to type if they are not found. judge.go says what a text
// is that is not a key. compare.go finds rows that share a name or a key. state.go finds out
// who is blocked.
package imports
