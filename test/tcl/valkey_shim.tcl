# shim.tcl, and more recovery for Valkey's suite. Its tests often change the database or the server's state and restore
# it in their last lines, so a failure would also fail or block the tests after it.
source [file join [file dirname [info script]] shim.tcl]

rename weft_recover weft_recover_client
proc weft_recover {resp} {
    weft_recover_client $resp
    if {$::cur_test ne "" || [llength $::servers] == 0} return
    if {!$::singledb} {catch {r select 9}}
    catch {r client unpause}
    catch {r config set maxmemory 0}
    catch {r debug set-active-expire 1}
}

# run.py reads CR LF as one character, but this suite counts it as two.
rename send_data_packet weft_suite_send_data_packet
proc send_data_packet {fd status data {elapsed 0}} {
    weft_suite_send_data_packet $fd $status [string map {"\r" ""} $data] $elapsed
}
