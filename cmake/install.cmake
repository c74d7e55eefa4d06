# Install rules: headers, the compiled library, the CMake package, two pkg-config files; the launcher and the operator.
include(GNUInstallDirs)
include(CMakePackageConfigHelpers)

set(covey_cmake_dir ${CMAKE_INSTALL_LIBDIR}/cmake/covey)
install(TARGETS covey covey_header_only covey_compiled covey_serve EXPORT covey-targets ARCHIVE DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT covey)
install(EXPORT covey-targets NAMESPACE covey:: DESTINATION ${covey_cmake_dir} COMPONENT covey)
install(DIRECTORY include/covey DESTINATION ${CMAKE_INSTALL_INCLUDEDIR} COMPONENT covey
  FILES_MATCHING PATTERN "*.hpp" PATTERN "*.ipp")

configure_package_config_file(cmake/covey-config.cmake.in ${PROJECT_BINARY_DIR}/covey-config.cmake
  INSTALL_DESTINATION ${covey_cmake_dir} PATH_VARS CMAKE_INSTALL_BINDIR CMAKE_INSTALL_INCLUDEDIR NO_SET_AND_CHECK_MACRO)
# Before 1.0, a minor version may change behaviour.
write_basic_package_version_file(${PROJECT_BINARY_DIR}/covey-config-version.cmake COMPATIBILITY SameMinorVersion)
list(TRANSFORM covey_component_modules REPLACE "(.+)" "cmake/\\1.cmake" OUTPUT_VARIABLE covey_component_files)
install(FILES ${PROJECT_BINARY_DIR}/covey-config.cmake ${PROJECT_BINARY_DIR}/covey-config-version.cmake cmake/Findcovey_asio.cmake
    cmake/compiler_version.cmake cmake/modules.cmake cmake/library.cmake cmake/on_demand.cmake cmake/on-demand ${covey_component_files}
  DESTINATION ${covey_cmake_dir} COMPONENT covey)

# The prefix is found from the .pc file's own place, so that an install can be moved.
file(RELATIVE_PATH covey_pc_prefix /${CMAKE_INSTALL_LIBDIR}/pkgconfig /)
foreach(name covey covey-compiled)
  configure_file(cmake/${name}.pc.in ${PROJECT_BINARY_DIR}/${name}.pc @ONLY)
  install(FILES ${PROJECT_BINARY_DIR}/${name}.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig COMPONENT covey)
endforeach()

if(COVEY_BUILD_TOOLS)
  add_dependencies(peerd peerd-run)  # so that a build of the target peerd can be installed
  install(TARGETS peerd peerd-run RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT peerd)
  install(TARGETS peerd-sandbox RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT peerd OPTIONAL)
  if(TARGET covey-tune)
    install(TARGETS covey-tune RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT peerd OPTIONAL)
  endif()
  if(TARGET peerd-gpudirect)
    install(TARGETS peerd-gpudirect RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT peerd)
  endif()
  install(FILES tools/deploy/bwrap.apparmor DESTINATION ${CMAKE_INSTALL_DATADIR}/covey COMPONENT peerd)
  install(FILES tools/deploy/peerd.service DESTINATION lib/systemd/system COMPONENT peerd)
  # Where shells look for what the Tab key completes.
  install(FILES tools/peerd/cli/completion/peerd.bash DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions RENAME peerd COMPONENT peerd)
  install(FILES tools/peerd/cli/completion/peerd.fish DESTINATION ${CMAKE_INSTALL_DATADIR}/fish/vendor_completions.d COMPONENT peerd)
  # Debian's zsh looks for what packages bring in the second one, and nowhere else below /usr.
  foreach(directory site-functions vendor-completions)
    install(FILES tools/peerd/cli/completion/peerd.zsh DESTINATION ${CMAKE_INSTALL_DATADIR}/zsh/${directory} RENAME _peerd COMPONENT peerd)
  endforeach()
  # OPTIONAL, so that a build of only the library and peerd can be installed.
  install(TARGETS covey-operator RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT operator OPTIONAL)
  install(DIRECTORY tools/operator/chart tools/operator/examples DESTINATION ${CMAKE_INSTALL_DATADIR}/covey-operator COMPONENT operator)
endif()

if(PROJECT_IS_TOP_LEVEL)
  include(tools/package/debian.cmake)
endif()
