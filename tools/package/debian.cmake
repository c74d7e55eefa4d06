# Debian packages of a finished build: `cd build/release && cpack -G DEB` makes covey-dev (headers, library, CMake and pkg-config files), peerd
# (the launcher, its service and covey-tune) and covey-operator in build/release/packages. Included by cmake/install.cmake. Tested on Debian 12.
set(CPACK_PACKAGE_CONTACT "covey's developers <covey@localhost>" CACHE STRING "Who makes the packages: NAME <ADDRESS>")
set(CPACK_PACKAGE_DIRECTORY ${PROJECT_BINARY_DIR}/packages)
set(CPACK_COMPONENTS_ALL covey peerd operator)
set(CPACK_VERBATIM_VARIABLES ON)
set(CPACK_STRIP_FILES ON)
set(CPACK_DEB_COMPONENT_INSTALL ON)
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_COVEY_PACKAGE_NAME covey-dev)
set(CPACK_DEBIAN_COVEY_PACKAGE_SECTION libdevel)
set(CPACK_DEBIAN_COVEY_PACKAGE_DEPENDS "libasio-dev (>= 1:1.22), libcereal-dev (>= 1.3.2), libssl-dev (>= 3)")
set(CPACK_DEBIAN_COVEY_PACKAGE_RECOMMENDS "libboost1.81-dev | libboost-dev (>= 1.81), libseccomp-dev, nlohmann-json3-dev, zlib1g-dev")  # for components
set(CPACK_COMPONENT_COVEY_DESCRIPTION "Headers, static library, and what CMake and pkg-config need.")
set(CPACK_DEBIAN_PEERD_PACKAGE_NAME peerd)
set(CPACK_DEBIAN_PEERD_PACKAGE_SECTION net)
set(CPACK_DEBIAN_PEERD_PACKAGE_RECOMMENDS "binutils, tzdata, bubblewrap")  # for stack traces, schedules and --image
set(CPACK_DEBIAN_PEERD_PACKAGE_SHLIBDEPS ON)
set(CPACK_COMPONENT_PEERD_DESCRIPTION "The launcher of covey programs, which also looks after meshes, and covey-tune.")
set(CPACK_DEBIAN_OPERATOR_PACKAGE_NAME covey-operator)
set(CPACK_DEBIAN_OPERATOR_PACKAGE_SECTION net)
set(CPACK_DEBIAN_OPERATOR_PACKAGE_SHLIBDEPS ON)
set(CPACK_COMPONENT_OPERATOR_DESCRIPTION "The Kubernetes operator, with its Helm chart.")
include(CPack)
