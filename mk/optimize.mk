# The server with profile-guided and link-time optimization, for the package and the image. It needs gcc.
#
#   build/training    a server that counts its branches, and its counts (*.gcda) under the loads of bench/train.py
#   build/optimized   the same sources, compiled with those counts

#= Optimize
.PHONY: optimized optimized-test
#: optimized           build build/optimized/weft-server with profile-guided and link-time optimization
optimized: build/weft-bench
	$(Q)$(MAKE) MODE=training build/training/profile
	$(Q)$(MAKE) MODE=optimized server

#: optimized-test      run `make test-all` with that server; takes ARGS, the names of some suites
optimized-test: optimized ; $(Q)$(MAKE) test-all TEST_ARGS='--server build/optimized/weft-server $(ARGS)'

ifeq ($(MODE),training)
build/training/profile: build/training/weft-server bench/train.py
	$(call SHOW,RUN)
	$(Q)find $(@D) -name '*.gcda' -delete
	$(Q)$(PY) bench/train.py $<
	$(Q)rm -rf build/optimized && touch $@
endif
