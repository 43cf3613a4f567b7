# Loaded by run.py into each client process of Redis's test suite, after the suite's own procedures.
#
# The suite gives up on a whole block (or file) at the first command that raises outside a test, and a failed test
# may leave its connection inside a transaction or its server dead. All tests after that would be "not reached",
# and a single missing feature would hide fifty results. So here blocks run command by command: a command that
# raises is reported and the next one runs, on a fresh connection, on a restarted server if need be.
# Inside a test nothing changes: there an error is the test's result.

proc weft_report {what} {
    send_data_packet $::test_server_fd err "(outside tests) $what"
}

proc weft_is_disconnected {client} {
    set id [string map {::redis::redisHandle ""} $client]
    return [expr {[info exists ::redis::fd($id)] && $::redis::fd($id) eq ""}]
}

# A usable default client again, after something went wrong: the same one if it still answers in step (tests hold
# on to its handle and its protocol version), else a new one, on a restarted server if need be.
proc weft_recover {resp} {
    if {[llength $::servers] == 0} return
    set server [lindex $::servers end]
    if {![dict exists $server client]} return
    if {!$::external && ![is_alive [dict get $server pid]]} {
        weft_report "the server died; starting it again"
        catch {restart_server 0 true false}
        return
    }
    set client [dict get $server client]
    # The suite's client would connect again by itself, but to database 0.
    if {$::external && [weft_is_disconnected $client]} {catch {$client select 9}}
    set token "in step [incr ::weft_tokens]"
    if {![catch {$client echo $token} reply]} {
        if {$reply eq $token} {
            if {$::weft_resp ne $resp} {catch {r hello $resp}}
            return
        }
        if {$reply eq "QUEUED" && ![catch {$client discard}]} return
    } elseif {[string match "*ERR *" $reply] || [string match "NOAUTH*" $reply]} {
        return
    }
    catch {reconnect}
    set ::weft_resp 2
}

# Which protocol the default client speaks, so that an aborted test or block does not leave the other one behind.
set ::weft_resp 2
rename r weft_suite_r
proc r {args} {
    if {[string equal -nocase [lindex $args 0] hello] && [llength $args] > 1} {set ::weft_resp [lindex $args 1]}
    uplevel 1 [list weft_suite_r {*}$args]
}

# With --home, the settings that a test changes are changed on the other nodes as well.
proc weft_is_setting {method argv} {
    set word [string tolower [lindex $argv 0]]
    switch -- [string tolower $method] {
        acl {return [expr {$word in {setuser deluser}}]}
        config {return [expr {$word eq "set" && [lindex $argv 1] ni {dir port requirepass}}]}
        debug {return [expr {$word in {set-active-expire quicklist-packed-threshold set-disable-deny-scripts}}]}
    }
    return 0
}
if {$::env(WEFT_TCL_PEERS) ne ""} {
    rename ::redis::__dispatch__raw__ ::redis::weft_suite_dispatch
    proc ::redis::__dispatch__raw__ {id method argv} {
        foreach port [expr {[weft_is_setting $method $argv] ? $::env(WEFT_TCL_PEERS) : ""}] {
            set peer [redis 127.0.0.1 $port]
            catch {::redis::weft_suite_dispatch $::redis::id $method $argv}
            $peer close
        }
        set reply [::redis::weft_suite_dispatch $id $method $argv]
        if {[info commands ::redis::__method__$method] eq "" && $::redis::deferred($id)} {weft_let_run $id}
        return $reply
    }

    # One Redis runs commands in the order in which they were sent, and tests rely on that even if they do not read the
    # reply. Three nodes have no such order. So wait for a reply, and give up on a command that has none yet.
    proc weft_let_run {id} {
        set timer [after 30 {set ::weft_has_run 0}]
        fileevent $::redis::fd($id) readable {set ::weft_has_run 1}
        vwait ::weft_has_run
        fileevent $::redis::fd($id) readable {}
        after cancel $timer
    }

    # A test's further connections go to each node in turn.
    set ::weft_connections 0
    rename redis weft_suite_redis
    proc redis {args} {
        if {[info level] > 1 && [lindex [info level -1] 0] in {redis_client redis_deferring_client}} {
            lset args 1 [lindex [list $::port {*}$::env(WEFT_TCL_PEERS)] [expr {[incr ::weft_connections] % 3}]]
        }
        weft_suite_redis {*}$args
    }

    # INFO describes a node, so counts of clients are added up.
    rename status weft_suite_status
    proc status {client field} {
        set value [uplevel 1 [list weft_suite_status $client $field]]
        if {$field ni {blocked_clients watching_clients pubsub_clients tracking_clients total_blocking_keys
                       total_blocking_keys_on_nokey}} {return $value}
        foreach port $::env(WEFT_TCL_PEERS) {
            set peer [redis 127.0.0.1 $port]
            incr value [weft_suite_status $peer $field]
            $peer close
        }
        return $value
    }
}

# Evaluates the commands of a script one after the other in the caller's frame.
proc weft_steps {script} {
    set command ""
    foreach line [split $script "\n"] {
        append command $line "\n"
        if {![info complete $command]} continue
        set word [string trim $command]
        # A backslash at the end goes on in the next line; a comment is no command.
        if {[string index $word end] eq "\\"} continue
        set step $command
        set command ""
        if {$word eq "" || [string index $word 0] eq "#"} continue
        set code [catch {uplevel 1 $step} result options]
        if {$code == 1} {
            weft_report "$result\n[dict get $options -errorinfo]"
            weft_recover 2
        } elseif {$code != 0} {
            return -code $code $result
        }
    }
    if {[string trim $command] ne ""} { uplevel 1 $command }
}

rename start_server weft_suite_start_server
proc start_server {options {code undefined}} {
    if {$code eq "undefined" || $::cur_test ne ""} {
        return [uplevel 1 [list weft_suite_start_server $options $code]]
    }
    uplevel 1 [list weft_suite_start_server $options [list weft_steps $code]]
}

# A server that refuses its configuration is gone at once; the suite would look for its log line for two minutes.
rename wait_server_started weft_suite_wait_server_started
proc wait_server_started {config_file stdout pid} {
    while {1} {
        set ended [expr {![process_is_alive $pid]}]
        set log [exec cat $stdout]
        if {[regexp {Server initialized|Failed listening on port} $log]} break
        if {$ended} { return 0 }
        after 10
    }
    return [weft_suite_wait_server_started $config_file $stdout $pid]
}

# The suite starts `kill` or `ps` for each look at a process.
proc is_alive {pid} {
    if {[catch {open /proc/$pid/stat} file]} { return 0 }
    set is_gone [catch {read $file} stat]
    close $file
    return [expr {!$is_gone && (![regexp {\) [ZX] } $stat] || [llength [glob -nocomplain /proc/$pid/task/*]] > 1)}]
}
proc process_is_alive {pid} { is_alive $pid }

# A block may resume a server that only its test pauses. If that test was skipped, the suite would wait for the pause
# longer than run.py waits for a sign of life.
rename pause_process weft_suite_pause_process
proc pause_process {pid} {
    set ::weft_was_paused($pid) 1
    weft_suite_pause_process $pid
}
rename resume_process weft_suite_resume_process
proc resume_process {pid} {
    if {$::cur_test ne "" || [info exists ::weft_was_paused($pid)]} {weft_suite_resume_process $pid}
}

# Some waits of the suite end after 200 ms, which a busy machine outlasts. In a test each gets at least 30 s,
# unless the test is expected to fail.
set file [open $::env(WEFT_TCL_EXPECTED)]
set ::weft_expected [split [read $file] "\n"]
close $file
rename wait_for_condition weft_suite_wait_for_condition
proc wait_for_condition {tries delay_ms condition _else_ otherwise} {
    set is_patient [expr {$::cur_test ne "" && $::cur_test ni $::weft_expected}]
    set patience_ms [expr {max($is_patient ? 30000 : 0, $tries * $delay_ms)}]
    set delay_ms [expr {max(1, min(10, $delay_ms))}]
    set tries [expr {$patience_ms / $delay_ms}]
    set code [catch {uplevel 1 [list weft_suite_wait_for_condition $tries $delay_ms $condition else $otherwise]} result]
    return -code $code $result
}

rename tags weft_suite_tags
proc tags {tags code} {
    if {$::cur_test ne ""} { return [uplevel 1 [list weft_suite_tags $tags $code]] }
    uplevel 1 [list weft_suite_tags $tags [list weft_steps $code]]
}

rename test weft_suite_test
proc test {args} {
    # What a test draws depends on its name and the seed, not on the clock or on the tests before it.
    expr {srand([zlib crc32 [encoding convertto utf-8 "$::env(WEFT_TCL_SEED) [lindex $args 0]"]])}
    # This test relies on the server having seen the previous one close its client, which may be on another shard.
    if {[lindex $args 0] eq "client no-evict off"} {
        weft_suite_wait_for_condition 3000 10 {![string match "*name=tst_*" [r client list]]} else {
            error "the last test's client stays"
        }
    }
    set failed $::num_failed
    set resp $::weft_resp
    set code [catch {uplevel 1 [list weft_suite_test {*}$args]} result options]
    # Not inside another test: that one's connection is its own business.
    if {$::num_failed > $failed && $::cur_test eq ""} {weft_recover $resp}
    return -options $options $result
}

proc execute_test_file {unit} {
    set path "tests/$unit.tcl"
    set ::curfile $path
    expr {srand($::env(WEFT_TCL_SEED))}
    set file [open $path]
    set script [read $file]
    close $file
    uplevel #0 [list weft_steps $script]
    send_data_packet $::test_server_fd done $unit
}
