<doxygenlayout version="1.0">
  <navindex>
    <tab type="mainpage" visible="yes" title=""/>
    <tab type="modules" visible="yes" title="Modules" intro="Each folder under include/covey is a module, which includes only those above it."/>
    <tab type="pages" visible="yes" title="" intro=""/>
    <tab type="examples" visible="yes" title="Sources of the examples" intro=""/>
    <tab type="classes" visible="yes" title="">
      <tab type="classlist" visible="yes" title="" intro=""/>
      <tab type="classindex" visible="$ALPHABETICAL_INDEX" title=""/>
      <tab type="classmembers" visible="yes" title="" intro=""/>
    </tab>
    <tab type="files" visible="yes" title="Headers">
      <tab type="filelist" visible="yes" title="" intro=""/>
    </tab>
  </navindex>
  <group>
    <briefdescription visible="yes"/>
    <memberdecl>
      <concepts visible="yes" title=""/>
      <classes visible="yes" title=""/>
      <defines title=""/>
      <typedefs title=""/>
      <enums title=""/>
      <functions title=""/>
      <variables title=""/>
      <membergroups visible="yes"/>
      <files visible="yes" title="Headers"/>
    </memberdecl>
    <detaileddescription title="About"/>
    <memberdef>
      <defines title=""/>
      <typedefs title=""/>
      <enums title=""/>
      <functions title=""/>
      <variables title=""/>
    </memberdef>
  </group>
</doxygenlayout>
