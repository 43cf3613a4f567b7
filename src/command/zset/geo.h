/* What the files of the geographic family share. */
#ifndef WEFT_COMMAND_ZSET_GEO_H
#define WEFT_COMMAND_ZSET_GEO_H

#include "command/command.h"
#include "types/geohash.h"

/* Each replies the error itself: longitude and latitude at argv[index] and behind it; metres per unit. */
bool geo_arg_point(struct command_context *ctx, int index, struct geo_point *point);
bool geo_arg_unit(struct command_context *ctx, int index, double *metres);
/* A distance with four decimals. */
void geo_reply_distance(struct reply *reply, double distance);
void geo_reply_point(struct reply *reply, struct geo_point point);

#endif
