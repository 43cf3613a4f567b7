/* weft-sim --spread: runs of a cluster with a replication factor (fleet.h). Prints to stdout. */
#ifndef WEFT_SIM_SPREAD_PLAY_H
#define WEFT_SIM_SPREAD_PLAY_H

#include "sim/hunt.h"

const char *spread_check_options(const struct hunt_options *hunt); /* NULL, or what is wrong */
int spread_play(const struct hunt_options *hunt);                  /* returns the exit status */

#endif
