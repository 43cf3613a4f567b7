/* The reset that ends a round's exemptions. See reset.c. */
#ifndef WEFT_SIM_APPS_RESET_H
#define WEFT_SIM_APPS_RESET_H

struct run;

void reset_fill_keys(struct run *run); /* those that were evicted; lets time pass */
bool reset_is_under_way(const struct run *run);

#endif
