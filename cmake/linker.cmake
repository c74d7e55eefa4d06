# Links covey's own programs with mold where it works, unless the user has chosen a linker.
if(NOT CMAKE_EXE_LINKER_FLAGS MATCHES "-fuse-ld" AND NOT CMAKE_LINKER_TYPE)
  include(library)
  covey_check_linker_flag(-fuse-ld=mold COVEY_USE_MOLD)
  if(COVEY_USE_MOLD)
    add_link_options($<$<LINK_LANGUAGE:CXX>:-fuse-ld=mold>)
  endif()
endif()

# A program without a build ID hashes all its code when it starts, which takes peerd 8 ms. Some compilers, such as conda's, ask for none.
add_link_options($<$<LINK_LANGUAGE:CXX>:LINKER:--build-id>)
