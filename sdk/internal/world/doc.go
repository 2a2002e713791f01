// SPDX-License-Identifier: MPL-2.0

// Package world tests the SDKs for API clients, in the same way for each language. It
// is a small server that plays the engine and an API, as a script says.
//
// A script is a text file in testdata/clients. Each line is a step of the world (a
// rotation, a Vault that is away), a step of the client (send requests, let time pass),
// or a check. A test calls [Session.Next] to get the next step of the client, does it
// with the SDK of its language, and passes the result to the next call. The checks are
// made here, so a script must have the same outcome in each language.
//
// The tests in Go use a Session in their own process, where they can move the time.
// Those in other languages start the command in serve and talk to it over HTTP; its
// comment describes the requests.
//
// # Steps of the world
//
//	rotate [overlap=1h]     make the next version, and accept the former one for this time
//	revoke                  refuse every version ("revoke current": only that, and make a new one)
//	rollback                make the previous version current again, if it is accepted
//	precaution              rotate with the overlap of holders, to end all older versions
//	page                    a person exchanges the current key on the page, and keeps the new one
//	install                 that person uses it, if it is still accepted
//	ttl 60s                 the time until the next look, in answers of the engine
//	refuse /path            answer 401 there, whatever the key is
//	announce                say in answers when the presented version ends
//	redirect /path          redirect requests for that path to another host
//	login /path             redirect them to a login page, which answers everybody
//	vault away              drop connections to the engine (vault back: as before)
//	vault holds             answer looks only after vault back, with what was true before
//	lose api 1              cut off this many answers of the API (lose vault 1: of the engine,
//	                        lose rotate-self 1: of one of its paths)
//	holders overlap=168h    let the holder of a key replace it; the old one ends this long
//	                        after the first use of the new one
//	lifetime 2160h          end the current version after this time, and each later one
//	restore                 forget the current version, as after a restored snapshot
//	vault redirects         redirect requests to the engine to another host
//	thief                   a thief exchanges the current key, and uses the new one first
//	leaked 1                revoke a version and all that were handed out in exchange for it,
//	                        and make a new one
//
// # Steps of the client
//
//	client vault            begin with a key from the engine; or file, keys, claims, link
//	client link every=720h file=late
//	                        begin with the key of a file, and replace it every 30 days.
//	                        "client hourly" reads the file itself, once an hour, without an SDK
//	exit                    end the client
//	send x50 POST /orders = 200 with 2
//	                        send 50 requests at once; the answer to each must be 200, for
//	                        version 2 of the key. "= lost" means no answer, and "stream"
//	                        a body that cannot be sent again
//	begin send ...          the same without waiting; end = 200 with 2 waits
//	settle                  wait until the client has nothing under way
//	advance 10m             let time pass
//	file "{1}\n"            write the key file; {1} is the key of version 1
//	redeem                  hand over the current version by a claim code ("redeem link": by a
//	                        link; "= failed": which has to fail)
//	copy key late           copy the file key to the file late
//	disk full               leave no room for files (disk free: as before)
//	heard = change, ending  the callbacks that the program got since the last such step
//
// A step may begin with the name of the program that takes it, as in "nightly: send".
// Steps between "repeat 6" and "done" are taken that often, or as often as the environment
// variable WORLD_REPEAT says. "random 40 days seed=1" stands for that many days with random steps, or
// for WORLD_DAYS with WORLD_SEED.
//
// # Checks
//
//	= 200 with any          any version of the key
//	rotated                 another version has become the current one since the last such check
//	thief_refused           the version that the thief has is refused
//	old_refused             all versions from before the last precaution are refused
//	looks <= 2              how often the engine was asked for the key since the last check
//	confirmed = 2           which versions were confirmed so far
package world
